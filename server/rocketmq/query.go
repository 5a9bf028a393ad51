package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
	"github.com/balsa-broker/balsa/service/rocketmq/search"
)

const (
	// queryTime limits a query. Java's client waits for 18 s.
	queryTime = 15 * time.Second
	// maxQueried limits the messages in the response to a query.
	maxQueried = 1000
)

// indexIfKeyed enables the key index of a topic when it receives a message with keys, unless the topic has the setting
// already. It does not wait. Queues are not indexed, because they delete their messages soon.
func (s *Server) indexIfKeyed(t *meta.Topic, messages []wire.Message) {
	if _, set := t.Configs[config.KeyIndex]; set || t.HasLedger() {
		return
	}
	keyed := slices.ContainsFunc(messages,
		func(m wire.Message) bool { return len(m.Properties.Get(wire.PropertyKeys)) > 0 })
	if !keyed {
		return
	}
	if _, running := s.features.indexing.LoadOrStore(t.ID, nil); running {
		return
	}
	s.spawn(func() {
		defer s.features.indexing.Delete(t.ID)
		ctx, cancel := context.WithTimeout(s.ctx, requestTime)
		defer cancel()
		change := map[string]*string{config.KeyIndex: new("true")}
		if err := s.node.Admin.AlterConfigs(ctx, admin.ResourceTopic, t.Name, change, false); err != nil {
			s.log.Warn("the key index of a topic was not enabled", "topic", t.Name, "err", err)
		} else {
			s.log.Info("enabled the key index of a topic, because a RocketMQ client has sent keys", "topic", t.Name)
		}
		<-ctx.Done() // until then, further sends do not repeat the change
	})
}

// ownPartitions returns the partitions of a topic that this broker searches for a client. The client asks every broker
// in its route, and joins the responses. Each broker therefore takes the partitions that it leads, and the first one
// also takes those whose leader is not in the route.
func (s *Server) ownPartitions(ctx context.Context, c *conn, t *meta.Topic, route []wire.RouteBroker) (own []int32) {
	routed, first := map[int32]bool{}, false
	for id, gateways := range s.gateways(ctx, s.liveBrokers()) {
		for i, b := range route {
			inRoute := slices.ContainsFunc(gateways, func(g Gateway) bool {
				return g.Listener == c.nc.Listener && c.nc.View.Address(g.Address) == b.Address
			})
			if inRoute && s.node.Alive(id) {
				routed[id], first = true, first || (i == 0 && id == s.node.Self())
			}
		}
	}
	for i := range int32(len(t.Partitions)) {
		leader, ok := s.node.Leader(t.ID, i)
		if (ok && leader.Node == s.node.Self()) || (first && (!ok || !routed[leader.Node])) {
			own = append(own, i)
		}
	}
	return own
}

// readingHost returns the store host that queries and views report. It is the address of the broker from which the
// client would consume, because mqadmin compares the two to tell whether a message was consumed. Any broker finds a
// message by an ID with this address.
func readingHost(c *conn, route []wire.RouteBroker) netip.AddrPort {
	if len(route) > 0 {
		if host, err := netip.ParseAddrPort(route[0].Address); err == nil {
			return host
		}
	}
	return c.gateway
}

// query serves QueryMessage: it returns the newest messages in a time range that have a key or an ID.
func (s *Server) query(r *request) (reply, error) {
	name, deadline := r.Text("topic"), time.Now().Add(queryTime)
	q := search.Query{
		Name: name, Term: r.Bytes("key"), Limit: int(min(max(r.IntOr("maxNum", 32), 1), maxQueried)),
		Begin: r.IntOr("beginTimestamp", 0), End: r.IntOr("endTimestamp", math.MaxInt64),
	}
	if err := cmp.Or(r.Err(), r.authorize(r.onTopic(opRead, name))); err != nil {
		return reply{}, err
	}
	t := r.topic(name)
	switch {
	case len(q.Term) == 0 || len(q.Term) > wire.MaxProperties || len(name) > wire.MaxTopic:
		return reply{}, refuse(wire.SystemError, "a query needs a key of 1 to %d bytes, and a topic of at most %d",
			wire.MaxProperties, wire.MaxTopic)
	case t == nil:
		return reply{}, noTopic(name)
	}

	route := s.brokersFor(r.ctx, r.conn)
	q.Host = readingHost(r.conn, route)
	partitions := s.ownPartitions(r.ctx, r.conn, t, route)

	var re reply
	s.countWait(r.session.ReadPause())
	err := r.session.Query(r.ctx, r.handler.name, t, partitions, q, deadline,
		func(all *search.Result) { re = s.queryReply(r, name, all) })
	return re, err
}

// queryReply encodes the result of a query of the named topic.
func (s *Server) queryReply(r *request, name string, all *search.Result) reply {
	memory.MakeRoom(all.Size())
	re := reply{body: make([]byte, 0, all.Size()), fields: []wire.Field{
		wire.Int("indexLastUpdateTimestamp", time.Now().UnixMilli()), wire.Int("indexLastUpdatePhyoffset", 0),
	}}
	for _, m := range all.Messages {
		re.body = append(re.body, m.Encoded...)
	}

	if all.Incomplete {
		// Clients show neither this remark nor an error, so the broker logs it.
		re.remark = fmt.Sprintf("the result is incomplete: the query has reached its limit of %v or of one frame, "+
			"or a queue has no leader; narrow the time range, or set %s=true for the topic", queryTime, config.KeyIndex)
		s.log.Warn("a query of a RocketMQ client is incomplete", "topic", name, "remote", r.conn.remote, "reason",
			re.remark)
	}
	switch {
	case len(all.Messages) > 0:
	case all.Incomplete:
		re.code = wire.SystemError
	default:
		re.code, re.remark = wire.QueryNotFound, "no message in this broker's queues has the key"
	}
	return re
}

// view serves ViewMessageByID. The request has only a position, or from version 5 on also a topic.
func (s *Server) view(r *request) (reply, error) {
	position := wire.Position(r.Int("offset"))
	if err := r.Err(); err != nil {
		return reply{}, err
	}
	body, err := s.viewAt(r, position)
	return reply{body: body}, err
}

// viewAt returns the encoded message at a position.
func (s *Server) viewAt(r *request, position wire.Position) ([]byte, error) {
	s.countWait(r.session.ReadPause())
	topics := []*meta.Topic{r.topic(r.Text("topic"))}
	if topics[0] == nil || !canHold(topics[0], position) { // the ID from a delayed send belongs to another topic
		topics = r.topicsAt(position)
	}
	m, err := r.messageIn(r.session.View, topics, position, "")
	if errors.Is(err, reader.ErrNoMessage) {
		return nil, refuse(wire.SystemError, "there is no message at the position %d", position)
	}
	if err != nil {
		return nil, err
	}
	m.StoreHost = readingHost(r.conn, s.brokersFor(r.ctx, r.conn))
	return m.Append(nil), nil
}
