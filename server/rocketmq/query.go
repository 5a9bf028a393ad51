package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
	"github.com/balsa-broker/balsa/service/rocketmq/search"
)

const (
	// queryTime limits a query. Java's client waits for 18 s.
	queryTime = 15 * time.Second
	// maxQueried limits the messages in the response to a query.
	maxQueried = 1000
	// scansAtOnce limits the logs that a broker reads for queries at the same time, and the partitions that one query
	// searches at the same time.
	scansAtOnce = 4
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
		if err := s.node.Admin.AlterConfigs(ctx, cluster.ResourceTopic, t.Name, change, false); err != nil {
			s.log.Warn("the key index of a topic was not enabled", "topic", t.Name, "err", err)
		} else {
			s.log.Info("enabled the key index of a topic, because a RocketMQ client has sent keys", "topic", t.Name)
		}
		<-ctx.Done() // until then, further sends do not repeat the change
	})
}

// searchCall asks the leader of a partition for its part of a query.
type searchCall struct {
	Topic     meta.TopicID `json:"topic_id"`
	Partition int32        `json:"partition"`
	// Millis is how long the search may run.
	Millis int64 `json:"millis"`
	search.Query
}

// serveSearch runs a search for another broker.
func (s *Server) serveSearch(ctx context.Context, q searchCall) (search.Result, error) {
	mem := queryMemory{budget: s.o.Listener.Memory()}
	defer mem.release()
	reserve, done := mem.forSearch()
	defer done()
	return s.searchLocally(ctx, q, search.Room{Free: freeResults, Reserve: reserve})
}

func (s *Server) searchLocally(ctx context.Context, q searchCall, room search.Room) (search.Result, error) {
	t := s.node.Image().TopicByID(q.Topic)
	log, ok := s.node.Partition(q.Topic, q.Partition)
	if t == nil || !ok {
		return search.Result{}, reader.ErrNoPartition
	}
	return search.Partition{Topic: t, Number: q.Partition, Log: log, Index: s.queues.Keys, Slots: s.features.scanSlots}.
		Search(ctx, q.Query, room, time.Now().Add(time.Duration(q.Millis)*time.Millisecond))
}

// searchPartition runs a search on the leader of a partition. It follows the leader until the deadline.
func (s *Server) searchPartition(ctx context.Context, q searchCall, room search.Room, deadline time.Time) search.Result {
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(time.Second))
	defer cancel()
	for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}); time.Now().Before(deadline); {
		if leader, ok := s.node.Leader(q.Topic, q.Partition); ok {
			q.Millis = time.Until(deadline).Milliseconds()
			var found search.Result
			var err error
			if leader.Node == s.node.Self() {
				found, err = s.searchLocally(ctx, q, room)
			} else {
				found, err = methodSearch.Call(ctx, s.node, leader.Node, q)
			}
			if err == nil {
				return found
			}
		}
		if pause.Wait(ctx) != nil {
			break
		}
	}
	return search.Result{Incomplete: true}
}

// searchAll searches several partitions, and merges their results.
func (s *Server) searchAll(
	ctx context.Context, t *meta.Topic, partitions []int32, q search.Query, mem *queryMemory, deadline time.Time,
) (all search.Result) {
	var mu sync.Mutex // guards all
	var searches errgroup.Group
	searches.SetLimit(scansAtOnce)
	for _, partition := range partitions {
		searches.Go(func() error {
			reserve, done := mem.forSearch()
			defer done()
			mu.Lock()
			room := search.Room{Free: freeResults - all.Size(), Reserve: reserve}
			mu.Unlock()
			found := s.searchPartition(ctx, searchCall{Topic: t.ID, Partition: partition, Query: q}, room, deadline)
			mu.Lock()
			defer mu.Unlock()
			all.Messages, all.Incomplete = append(all.Messages, found.Messages...), all.Incomplete || found.Incomplete
			slices.SortStableFunc(all.Messages, func(a, b search.Message) int { return cmp.Compare(b.Time, a.Time) })
			all.Truncate(q.Limit)
			return nil
		})
	}
	_ = searches.Wait() // the searches report failures as incomplete results
	return all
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
	if err := cmp.Or(r.Err(), r.authorize(auth.OnRocketMQTopic(opRead, name))); err != nil {
		return reply{}, err
	}
	t := s.topic(name)
	switch {
	case len(q.Term) == 0 || len(q.Term) > wire.MaxProperties || len(name) > wire.MaxTopic:
		return reply{}, refuse(wire.SystemError, "a query needs a key of 1 to %d bytes, and a topic of at most %d",
			wire.MaxProperties, wire.MaxTopic)
	case t == nil:
		return reply{}, noTopic(name)
	}
	if err := s.awaitRate(r, meta.QuotaConsumerRate, ""); err != nil {
		return reply{}, err
	}
	route := s.brokersFor(r.ctx, r.conn)
	q.Host = readingHost(r.conn, route)
	mem := queryMemory{budget: s.o.Listener.Memory()}
	defer mem.release()
	all := s.searchAll(r.ctx, t, s.ownPartitions(r.ctx, r.conn, t, route), q, &mem, deadline)

	memory.MakeRoom(all.Size())
	re := reply{body: make([]byte, 0, all.Size()), fields: []wire.Field{
		wire.Int("indexLastUpdateTimestamp", time.Now().UnixMilli()), wire.Int("indexLastUpdatePhyoffset", 0),
	}}
	for _, m := range all.Messages {
		re.body = append(re.body, m.Encoded...)
	}
	s.countBytes(r, meta.QuotaConsumerRate, "", len(re.body))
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
	return re, nil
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
	if err := s.awaitRate(r, meta.QuotaConsumerRate, ""); err != nil {
		return nil, err
	}
	topics := []*meta.Topic{s.topic(r.Text("topic"))}
	if topics[0] == nil || !canHold(topics[0], position) { // the ID from a delayed send belongs to another topic
		topics = s.topicsAt(position)
	}
	m, err := s.messageIn(r, topics, position, "")
	if errors.Is(err, reader.ErrNoMessage) {
		return nil, refuse(wire.SystemError, "there is no message at the position %d", position)
	}
	if err != nil {
		return nil, err
	}
	m.StoreHost = readingHost(r.conn, s.brokersFor(r.ctx, r.conn))
	body := m.Append(nil)
	s.countBytes(r, meta.QuotaConsumerRate, "", len(body))
	return body, nil
}
