package rocketmq

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/listener"
)

const (
	// defaultQueues is the most partitions that a send can ask for when it creates a topic.
	defaultQueues = 8

	// directoryTime is how long the gateways of other brokers are cached, and incompleteTime how long if a live broker
	// has not answered.
	directoryTime  = time.Second
	incompleteTime = 20 * time.Millisecond
)

// Gateway is the address at which the clients of one listener reach a broker.
type Gateway struct {
	Listener string `json:"listener"`
	Address  string `json:"address"`
}

// directory caches the gateways of all brokers. They are not in the metadata, because a broker learns only when it
// starts to serve clients whether its default ports are free.
type directory struct {
	lock     chan struct{}       // guards the fields below; capacity 1
	gateways map[int32][]Gateway // replaced, never modified
	at       time.Time
}

func (s *Server) ownGateways(context.Context, struct{}) ([]Gateway, error) {
	if s.conns.Closing() {
		return nil, nil
	}
	return s.o.Gateways, nil
}

// liveBrokers returns the sorted IDs of this broker and of those that respond.
func (s *Server) liveBrokers() []int32 {
	return slices.DeleteFunc(s.node.LiveBrokers(), func(id int32) bool {
		return id != s.node.Self() && s.node.Broker(id).Silent
	})
}

// gateways returns the gateways of the brokers that answer. One that is still starting does not.
func (s *Server) gateways(ctx context.Context, brokers []int32) map[int32][]Gateway {
	d := &s.directory
	d.lock <- struct{}{}
	defer func() { <-d.lock }()
	lifetime := directoryTime
	if slices.ContainsFunc(brokers, func(id int32) bool { _, known := d.gateways[id]; return !known }) {
		lifetime = incompleteTime
	}
	if time.Since(d.at) >= lifetime {
		next := map[int32][]Gateway{s.node.Self(): s.o.Gateways}
		maps.Copy(next, callAll(ctx, s, methodGateways, struct{}{}))
		d.gateways, d.at = next, time.Now()
	}
	return d.gateways
}

// gatewayAddress returns the IP address and port by which the messages of a connection name this broker. Clients
// connect to it to look up a message by its ID.
func (s *Server) gatewayAddress(nc *listener.Conn) netip.AddrPort {
	local := addressOf(nc.LocalAddr())
	for _, g := range s.o.Gateways {
		if g.Listener != nc.Listener {
			continue
		}
		address := nc.View.Address(g.Address)
		if advertised, err := netip.ParseAddrPort(address); err == nil {
			return advertised
		}
		_, text, _ := net.SplitHostPort(address)
		port, _ := strconv.ParseUint(text, 10, 16)
		return netip.AddrPortFrom(local.Addr(), uint16(port))
	}
	return local
}

// brokersFor returns the names and addresses of the brokers that a client should use. Consumers see every partition
// under the first name, and the others only accept sends. It is empty if no live broker has the client's listener.
func (s *Server) brokersFor(ctx context.Context, c *conn) []wire.RouteBroker {
	type candidate struct {
		id      int32
		address string
	}
	img, live := s.node.Image(), s.liveBrokers()
	known := s.gateways(ctx, live)
	var all, undrained []candidate
	for _, id := range live {
		i := slices.IndexFunc(known[id], func(g Gateway) bool { return g.Listener == c.nc.Listener })
		// Brokers on different machines have the same address if they keep the default. Clients would ask it twice.
		if i < 0 || slices.ContainsFunc(all, func(b candidate) bool { return b.address == known[id][i].Address }) {
			continue
		}
		all = append(all, candidate{id, known[id][i].Address})
		if !img.Draining(id) {
			undrained = append(undrained, all[len(all)-1])
		}
	}
	if len(undrained) > 0 {
		all = undrained
	}
	if len(all) == 0 {
		return nil
	}
	// With rendezvous hashing, a client keeps its gateway when other brokers come or go.
	chosen := slices.MaxFunc(all, func(a, b candidate) int {
		return cmp.Compare(weight(c.remote.Addr(), a.id), weight(c.remote.Addr(), b.id))
	})
	brokers := []wire.RouteBroker{{Name: s.settings.BrokerName, Address: c.nc.View.Address(chosen.address)}}
	for _, b := range all {
		if b != chosen {
			name := s.settings.BrokerName + "-" + strconv.Itoa(int(b.id))
			brokers = append(brokers, wire.RouteBroker{Name: name, Address: c.nc.View.Address(b.address)})
		}
	}
	return brokers
}

func weight(client netip.Addr, broker int32) uint64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint32(client.AsSlice(), uint32(broker)))
	return binary.BigEndian.Uint64(sum[:])
}

// route serves GetRoute. The queues to read are the same whichever brokers are alive (rule R2).
func (s *Server) route(r *request) (reply, error) {
	name := r.Text("topic")
	queues, err := s.queuesOf(r, name)
	if err != nil {
		return reply{}, err
	}
	brokers := s.brokersFor(r.ctx, r.conn)
	if len(brokers) == 0 {
		return reply{}, errors.New("no broker is serving this listener")
	}
	for i := range brokers {
		b := &brokers[i]
		b.WriteQueues, b.Perm = queues.Write, queues.Perm&wire.PermWrite
		if i == 0 {
			b.ReadQueues, b.Perm = queues.Read, queues.Perm
		}
		// Producers take the write queues of a new topic from the read queues of this one.
		if name == wire.DefaultTopic {
			b.ReadQueues, b.Perm = queues.Read, b.Perm|wire.PermInherit
		}
	}
	standard := r.Version >= wire.VersionStandardJSON || r.Bool("acceptStandardJsonOnly")
	return reply{body: wire.Route(brokers, standard)}, nil
}

// Route says how many queues of a topic clients use, and for what.
type Route struct{ Read, Write, Perm int }

// queuesIn returns the queues of a topic. If t is nil, it returns the given number.
func queuesIn(t *meta.Topic, otherwise int) Route {
	if t == nil {
		return Route{otherwise, otherwise, wire.PermRead | wire.PermWrite}
	}
	settings := config.RocketMQTopic(t.Configs)
	return Route{len(t.Partitions), settings.WriteQueues(len(t.Partitions)), settings.Perm()}
}

// queuesOf returns the queues in the route of a topic.
func (s *Server) queuesOf(r *request, name string) (Route, error) {
	switch name {
	case wire.DefaultTopic:
		if !s.node.Config().AutoCreateTopics() {
			return Route{}, refuse(wire.TopicNotExist,
				"sends create no topics, because auto.create.topics.enable is false")
		}
		return queuesIn(nil, defaultQueues), nil
	case wire.ReplyTopic, wire.Cluster: // clients use these routes only to find the brokers
		return queuesIn(nil, 1), nil
	}
	if err := r.authorize(r.onTopic(opDescribe, name)); err != nil {
		return Route{}, err
	}
	switch t := r.topic(name); {
	case t == nil && strings.HasPrefix(name, wire.RetryPrefix): // it reads as empty until its first message
		return queuesIn(nil, 1), nil
	case t == nil:
		return Route{}, noTopic(name)
	case len(t.Partitions) > wire.MaxQueues:
		return Route{}, refuse(wire.SystemError, "RocketMQ clients can use topics with at most %d partitions",
			wire.MaxQueues)
	default:
		return queuesIn(t, 0), nil
	}
}
