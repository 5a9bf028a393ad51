package console

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/kafka"
	"github.com/balsa-broker/balsa/operations"
)

const (
	// patience bounds the wait for what a page can do without.
	patience = 2 * time.Second
	// metadataAge lets the requests of one page share the metadata. That of a large topic takes longer than all else.
	metadataAge = 2 * time.Second
	// silencePoll is how often a request looks whether its broker has fallen silent.
	silencePoll = 250 * time.Millisecond
	// thisBroker is the address at which a client begins.
	thisBroker = "this-broker:1"
	maxFrame   = 8 << 20
)

// answeredHere are the requests that every broker answers alike. This broker takes them, whichever broker the client has chosen. So no page waits for
// a controller that has just died.
var answeredHere = []kmsg.Key{
	kmsg.ApiVersions, kmsg.Metadata, kmsg.FindCoordinator, kmsg.DescribeCluster, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.IncrementalAlterConfigs,
	kmsg.ListPartitionReassignments, kmsg.AlterPartitionAssignments, kmsg.DescribeClientQuotas, kmsg.AlterClientQuotas, kmsg.ElectLeaders,
	kmsg.CreatePartitions, kmsg.DescribeACLs, kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.DescribeUserSCRAMCredentials, kmsg.AlterUserSCRAMCredentials,
}

// versions keeps ApiVersions below version 5. From there on the request names the broker that it is meant for, and this one would refuse it.
var versions = sync.OnceValue(func() *kversion.Versions {
	all := kversion.Tip()
	all.SetMaxKeyVersion(int16(kmsg.ApiVersions), 4)
	return all
})

// client makes a Kafka client whose requests the brokers take as those of id. It opens no socket. Its requests end with ctx, and the caller closes it.
func (v *visit) client(ctx context.Context, id auth.Identity, opts ...kgo.Opt) (operations.Client, error) {
	r := &relay{ctx: ctx, node: v.c.o.Node(), kafka: v.c.o.Kafka(), from: kafka.Relayed{Client: id, Listener: v.listener().Name}}
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(thisBroker), kgo.Dialer(r.dial), kgo.ClientID("balsa-console"), kgo.DisableClientMetrics(), kgo.MaxVersions(versions()),
		kgo.RequestRetries(2), kgo.RetryBackoffFn(func(int) time.Duration { return 25 * time.Millisecond }), kgo.MetadataMinAge(50 * time.Millisecond),
	}, opts...)...)
	if err != nil {
		return operations.Client{}, err
	}
	adm := operations.NewClient(cl)
	adm.Patience = patience
	return adm, nil
}

// listener returns the Kafka listener whose addresses the pages show. It prefers one that all brokers have, and then one on the host that the browser
// has asked.
func (v *visit) listener() meta.Listener {
	n := v.c.o.Node()
	if n == nil {
		return meta.Listener{}
	}
	brokers, asked := n.Image().Brokers, hostOf(v.r.Host)
	self := brokers[n.Self()]
	if self == nil || len(self.Listeners) == 0 {
		return meta.Listener{}
	}
	rank := func(l meta.Listener) (rank int) {
		for _, b := range brokers {
			if slices.ContainsFunc(b.Listeners, func(other meta.Listener) bool { return other.Name == l.Name }) {
				rank += 2
			}
		}
		if strings.EqualFold(l.Host, asked) || (isLoopback(l.Host) && isLoopback(asked)) {
			rank++
		}
		return rank
	}
	return slices.MaxFunc(self.Listeners, func(a, b meta.Listener) int { return rank(a) - rank(b) })
}

func addressOf(l meta.Listener) string { return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))) }

// complete makes a command for the shell that reaches this broker.
func (v *visit) complete(command string) string {
	command = "balsa " + command
	switch l := v.listener(); {
	case !v.serves():
		return command + " --http " + words.Shell(v.origin())
	case addressOf(l) != "127.0.0.1:9092":
		return command + " --brokers " + words.Shell(addressOf(l))
	}
	return command
}

// origin is the address of the HTTP port as the visitor knows it.
func (v *visit) origin() string {
	if v.r.TLS != nil {
		return "https://" + v.r.Host
	}
	return v.r.Host
}

// command returns a command for the shell, with every word quoted.
func (v *visit) command(verb string, operands []string, flags ...string) string {
	return words.Command(v.complete, verb, operands, flags...)
}

// relay carries the frames of one client to the brokers (kafka/relay.go).
type relay struct {
	ctx   context.Context
	node  *cluster.Node
	kafka *kafka.Server
	from  kafka.Relayed
}

// dial returns one end of a pipe. A goroutine serves the other end until the client closes its own.
func (r *relay) dial(_ context.Context, _, address string) (net.Conn, error) {
	to, known := r.node.Self(), address == thisBroker
	for id, b := range r.node.Image().Brokers {
		if slices.ContainsFunc(b.Listeners, func(l meta.Listener) bool { return l.Name == r.from.Listener && addressOf(l) == address }) && (!known || id == r.node.Self()) {
			to, known = id, true
		}
	}
	if !known {
		return nil, fmt.Errorf("no broker has the address %s", address)
	}
	client, server := net.Pipe()
	p := &pipe{Conn: client}
	go func() {
		err := r.serve(server, to)
		p.failure.Store(&err)
		_ = server.Close()
	}()
	return p, nil
}

func (r *relay) serve(nc net.Conn, to int32) error {
	for {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(nc, frame); err != nil {
			return err
		}
		size := binary.BigEndian.Uint32(frame)
		if size < 2 || size > maxFrame {
			return operations.Invalid("a request of %d bytes is more than the console sends", size)
		}
		frame = append(frame, make([]byte, size)...)
		if _, err := io.ReadFull(nc, frame[4:]); err != nil {
			return err
		}
		answer, err := r.exchange(to, frame)
		if err != nil {
			return err
		}
		if _, err := nc.Write(answer); err != nil {
			return err
		}
	}
}

// exchange has a broker answer one frame. It gives up as soon as that broker is known to be gone or silent.
func (r *relay) exchange(to int32, frame []byte) ([]byte, error) {
	if to == r.node.Self() || slices.Contains(answeredHere, kmsg.Key(binary.BigEndian.Uint16(frame[4:]))) {
		return r.kafka.Relay(r.ctx, r.node.Self(), r.from, frame)
	}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	go func() {
		defer cancel()
		for r.node.Alive(to) && !r.node.Silent(to) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(silencePoll):
			}
		}
	}()
	answer, err := r.kafka.Relay(ctx, to, r.from, frame)
	switch {
	case err == nil:
		return answer, nil
	case ctx.Err() != nil:
		return nil, &statusError{http.StatusServiceUnavailable, fmt.Sprintf("broker %d does not answer", to)}
	}
	return nil, &statusError{http.StatusServiceUnavailable, fmt.Sprintf("broker %d does not answer: %v", to, err)}
}

// pipe tells the client why its connection has ended.
type pipe struct {
	net.Conn
	failure atomic.Pointer[error]
}

func (p *pipe) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	if why := p.failure.Load(); err != nil && why != nil {
		err = *why
	}
	return n, err
}
