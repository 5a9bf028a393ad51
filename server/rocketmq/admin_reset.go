package rocketmq

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/offsets"
	"github.com/balsa-broker/balsa/service/gateway"
)

// resetMemory is how long a member is not sent the same offsets again. mqadmin sends its request to every broker,
// and Java's consumer pauses for 10 s after each notification.
const resetMemory = 10 * time.Second

// resetOffsets serves InvokeResetOffset. It commits the new offsets of a group, and then sends them to its members,
// which would otherwise overwrite them.
func (s *Server) resetOffsets(r *request) (reply, error) {
	call := resetCall{
		Group: r.Text("group"), Topic: r.Text("topic"), Millis: r.Int("timestamp"), Force: r.Bool("isForce"),
	}
	only, exact := r.IntOr("queueId", -1), r.IntOr("offset", -1)
	if err := cmp.Or(r.Err(), checkGroup(call.Group)); err != nil {
		return reply{}, err
	}

	committed := false
	admin := r.session.Admin(gateway.Request{Name: r.handler.name})
	err := admin.ResetRocketMQOffsets(r.ctx, call.Group, call.Topic, func() (_ bool, err error) {
		if !r.awaitsFirstRetry(call.Topic, 0) {
			err = s.commitReset(r, &call, only, exact)
			committed = err == nil
		}
		return committed, err
	})
	switch {
	case err != nil:
		return reply{}, err
	case !committed:
		return reply{body: offsetTable(wire.Object{})}, nil
	}
	call.Group = r.stored(call.Group)
	return reply{body: call.Body}, s.announceReset(r.ctx, call)
}

// commitReset commits the new offsets of a reset, and adds them to the call. If only is not negative, it is the one
// partition to reset, and exact may be its offset.
func (s *Server) commitReset(r *request, call *resetCall, only, exact int64) error {
	group, name := call.Group, call.Topic
	stored := r.stored(group)
	t, _, err := r.partition(name, max(only, 0))
	if err != nil {
		return err
	}
	committed, err := s.committedOffsets(r, group)
	if err != nil {
		return err
	}
	if len(committed) == 0 && r.topic(wire.RetryPrefix+group) == nil && len(s.consumersOf(r.ctx, stored)) == 0 {
		return refuse(wire.SubscriptionGroupNotExist,
			"the group %q does not exist; check its name, or create it with updateSubGroup", group)
	}
	queues := len(t.Partitions)
	table, err := s.queueTable(r.ctx, name, queues, func(ctx context.Context, partition int32) (any, error) {
		key := meta.PartitionKey{Topic: t.ID, Partition: partition}
		switch {
		case only >= 0 && only != int64(partition):
			return nil, nil
		case only >= 0 && exact >= 0:
			return exact, s.checkOffset(ctx, key, exact)
		}
		offset, err := s.offsetAtTime(ctx, key, call.Millis)
		if was, ok := committed[name][partition]; ok && !call.Force && only < 0 { // then nothing is skipped
			offset = min(offset, was)
		}
		return offset, err
	})
	if err != nil {
		return err
	}
	table = slices.DeleteFunc(table, func(m wire.Member) bool { return m.Value == nil })

	rounds := make([]*offsets.Round, len(table))
	list := make([]queueOffset, len(table))
	for i, m := range table {
		list[i] = queueOffset{m.Key.(wire.MessageQueue), m.Value.(int64)}
		s.owed.cancel(owedIn(stored, t, list[i].QueueID))
		rounds[i] = s.offsets.Commit(stored, t, list[i].QueueID, list[i].Offset)
	}
	for _, round := range rounds {
		if err := round.Wait(r.ctx); err != nil {
			return err
		}
	}

	call.Body = offsetTable(table)
	call.Offsets = list
	return nil
}

// queueOffset is a new offset in the form that the C++ client reads.
type queueOffset struct {
	wire.MessageQueue
	Offset int64 `json:"offset"`
}

// offsetAtTime returns the offset of the first message at or after a time. A negative time means the end.
func (s *Server) offsetAtTime(ctx context.Context, key meta.PartitionKey, millis int64) (int64, error) {
	if millis >= 0 {
		return s.logs.OffsetAt(ctx, key, millis)
	}
	log, err := s.logs.Range(ctx, key)
	return log.End, err
}

func (s *Server) checkOffset(ctx context.Context, key meta.PartitionKey, offset int64) error {
	log, err := s.logs.Range(ctx, key)
	if err == nil && (offset < log.Start || offset > log.End) {
		return refuse(wire.SystemError, "the offset %d is not between %d and %d", offset, log.Start, log.End)
	}
	return err
}

// resetCall asks a broker to send new offsets to some of its members of a group.
type resetCall struct {
	Group     string   `json:"group"`
	Topic     string   `json:"topic"`
	Millis    int64    `json:"millis"`
	Force     bool     `json:"force"`
	Body      []byte   `json:"body"`
	ClientIDs []string `json:"client_ids"`
	// Offsets repeats the contents of Body. Older brokers do not send it.
	Offsets []queueOffset `json:"offsets,omitempty"`
}

// announceReset sends new offsets to each member of a group that reads the topic. All brokers choose the same broker to
// reach a member, and that broker drops repetitions.
func (s *Server) announceReset(ctx context.Context, q resetCall) error {
	byBroker := map[int32][]string{}
	for _, member := range s.consumersOf(ctx, q.Group) {
		if slices.ContainsFunc(member.Subscriptions, func(sub wire.Subscription) bool { return sub.Topic == q.Topic }) {
			byBroker[member.Broker] = append(byBroker[member.Broker], member.ClientID)
		}
	}
	for node, ids := range byBroker {
		q.ClientIDs = ids
		if _, err := methodReset.Call(ctx, s.node, node, q); err != nil {
			return fmt.Errorf("the offsets are committed, but the consumers of broker %d were not notified: %w", node,
				err)
		}
	}
	return nil
}

func (s *Server) notifyReset(_ context.Context, q resetCall) (struct{}, error) {
	for _, m := range s.members.Consumers(q.Group) {
		body := q.Body
		if _, client := m.Conn.who(); client.language == wire.LanguageCPP && q.Offsets != nil {
			body = wire.JSON(map[string]any{"offsetTable": q.Offsets})
		}
		if slices.Contains(q.ClientIDs, m.ClientID) && s.features.resets.add(q.Group, m.ClientID, body) {
			m.Conn.notify(wire.ResetConsumerOffset, body,
				wire.Text("group", meta.PlainName(q.Group)), wire.Text("topic", q.Topic),
				wire.Int("timestamp", q.Millis), wire.Text("isForce", strconv.FormatBool(q.Force)))
		}
	}
	return struct{}{}, nil
}

// recentResets remembers the last offsets that each member was sent, for resetMemory.
type recentResets struct {
	mu   sync.Mutex // guards last
	last map[[2]string]sentReset
}

type sentReset struct {
	body [sha256.Size]byte
	at   time.Time
}

// add reports whether a member should be sent these offsets, and remembers them if so.
func (x *recentResets) add(group, clientID string, body []byte) bool {
	member, sent := [2]string{group, clientID}, sentReset{sha256.Sum256(body), time.Now()}
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.last, func(_ [2]string, old sentReset) bool { return sent.at.Sub(old.at) > resetMemory })
	if x.last[member].body == sent.body {
		return false
	}
	if x.last == nil {
		x.last = map[[2]string]sentReset{}
	}
	x.last[member] = sent
	return true
}
