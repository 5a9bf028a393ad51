package producer

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/rules"
)

// Targets routes a message, and appends its queues and streams to an empty list. A direct reply has none. The memo
// may be nil.
func (s *Producers) Targets(
	vhost string, m *message.Message, memo *router.Memo, to []router.Target,
) (_ []router.Target, err error) {
	if _, isReply := replyBroker(m); isReply {
		return to, nil
	}

	if m.Letter {
		to, err = router.RouteLetter(s.Node.Image(), vhost, m, to)
	} else {
		to, err = memo.Route(s.Node.Image(), vhost, m, to)
	}
	if err != nil {
		return to, routingError(err, vhost, m.Exchange)
	}
	return slices.DeleteFunc(to, func(t router.Target) bool { return s.OwnerStopped(t.Topic) }), nil
}

// replyBroker returns the broker that has the mailbox for a direct reply, or false for any other message.
func replyBroker(m *message.Message) (int32, bool) {
	if m.Exchange != "" {
		return 0, false
	}
	return rpc.MailboxBroker(m.RoutingKey)
}

// Dispatch stores a message that has passed the rules of its targets, and later reports the outcome to c. If the
// message is unroutable or there is an error, c is not called. The message is copied. Messages from one goroutine keep
// their order in each partition.
func (s *Producers) Dispatch(
	vhost string, to []router.Target, m *message.Message, c message.Confirmer, tag uint64,
) (routed bool, err error) {
	if err := s.checkSize(m); err != nil {
		return false, err
	}

	// A direct reply is passed on without being stored.
	if len(to) == 0 {
		id, isReply := replyBroker(m)
		if !isReply || s.Node.Image().Brokers[id] == nil {
			return false, nil
		}
		s.sendReply(id, vhost, m, c, tag)
		return true, nil
	}

	// Targets that hold the message back need their own version of it.
	if message.MayDelay(m.Properties) {
		if err := s.applyDelays(vhost, m, to); err != nil {
			return false, err
		}
	}
	if !m.Letter && slices.ContainsFunc(to, func(t router.Target) bool { return t.Topic.Queue.Half() }) {
		if m, err = CheckHalf(m); err != nil {
			return false, err
		}
	}

	s.distribute(to, m, c, tag)
	return true, nil
}

// CheckHalf validates a message for a half queue. It returns a copy in which Undecided is set, unless the message is a
// commit or rollback. The distinction matters because commits and rollbacks do not count against x-max-delayed.
func CheckHalf(m *message.Message) (*message.Message, error) {
	_, decision, err := m.Half()
	if err != nil {
		return nil, refusal.Errorf(refusal.Invalid, "a queue of half messages refuses the message: %v", err)
	}
	counted := *m
	counted.Undecided = decision == ""
	return &counted, nil
}

// distribute chooses a partition in each target and hands the message to its producer. c is called once, when all
// targets have answered (rule Q8).
func (s *Producers) distribute(to []router.Target, m *message.Message, c message.Confirmer, tag uint64) {
	var retried message.RetryConfirmer
	many := len(to) >= FanoutTargets
	if len(to) > 1 {
		retried, _ = c.(message.RetryConfirmer)
		all := &fanoutConfirmer{c: c, tag: [1]uint64{tag}, memory: sharedMemory{s: s}}
		if many {
			all.memory.bytes = int64(m.Size())
			s.Memory.Publishes.Add(all.memory.bytes)
		}
		all.left.Store(int32(len(to)))
		c = all
	}
	shared := fanout{s: s}
	for i := range to {
		t, c := &to[i], c
		if retried != nil {
			wrapped := retried.ForTarget(t.Topic.ID, c)
			if wrapped == nil {
				c.Confirmed([]uint64{tag}, nil)
				continue
			}
			c = wrapped
		}
		if t.Refused != nil {
			if message.IsSilent(c, tag) {
				s.Drops.Add(host.OwnerOf(t.Topic.Queue, t.Topic.Name), drops.Refused, 1)
			}
			c.Confirmed([]uint64{tag}, t.Refused)
			continue
		}

		key := meta.PartitionKey{Topic: t.Topic.ID}
		recordKey, among := []byte(nil), int32(0)
		if t.Keyed {
			recordKey, among = []byte(t.Key), int32(len(t.Topic.Partitions))
		}
		if len(t.Topic.Partitions) > 1 {
			key.Partition = s.partitionFor(t, m)
		}
		if m := forTarget(t.Topic, cmp.Or(t.Message, m)); many {
			shared.enqueue(key, recordKey, among, m, c, tag)
		} else {
			s.enqueue(key, recordKey, among, m, c, tag)
		}
	}
	if len(shared.started) > 0 {
		s.dispatch(shared.started)
	}
}

// partitionFor chooses one of a target's partitions. A message without a key must meet its duplicates.
func (s *Producers) partitionFor(t *router.Target, m *message.Message) int32 {
	n := len(t.Topic.Partitions)
	if t.Keyed {
		return router.Partition(t.Key, n)
	}
	if id := options.DeduplicationID(s.Node.Image(), t.Topic, m); id != "" {
		return router.Partition(id, n)
	}
	return int32(s.keyless.Add(1) / StickyMessages % uint64(n))
}

// forTarget returns the version of a message for one target. A half message (Message.Undecided) is marked as delayed
// only if the target is a half queue.
func forTarget(t *meta.Topic, m *message.Message) *message.Message {
	if !m.Undecided || !t.Queue.Half() {
		return m
	}
	waiting := *m
	waiting.Delayed = true
	return &waiting
}

// StickyMessages is how many consecutive messages without a key go to the same partition, which keeps batches large.
const StickyMessages = 64

// routingError converts an error of the router into a refusal.
func routingError(err error, vhost, exchange string) error {
	switch {
	case errors.Is(err, router.ErrNoExchange):
		return refusal.NoExchange(vhost, exchange)
	case errors.Is(err, router.ErrInternal):
		return refusal.Errorf(refusal.Forbidden, "cannot publish to internal exchange '%s' in vhost '%s'", exchange,
			vhost)
	}
	return refusal.Errorf(refusal.Invalid, "%v", err)
}

// recordOverhead is reserved for the exchange name, the routing key, and the headers of the record and batch.
const recordOverhead = 2 << 10

// deathHeadroom is reserved for x-death headers, so that a published message still fits when it is dead-lettered.
const deathHeadroom = 64 << 10

// MessageReserve is the part of MaxMessageBytes that a published message may not use.
const MessageReserve = recordOverhead + deathHeadroom

// fanoutConfirmer confirms a message to its publisher once all its targets have answered.
type fanoutConfirmer struct {
	c    message.Confirmer
	tag  [1]uint64
	left atomic.Int32
	err  atomic.Pointer[error]

	memory sharedMemory
}

// Silent implements message.SilentConfirmer.
func (s *fanoutConfirmer) Silent(uint64) bool { return message.IsSilent(s.c, s.tag[0]) }

// Confirmed is called by the producer of each target.
func (s *fanoutConfirmer) Confirmed(tags []uint64, err error) {
	// Of several errors, keep one after which the message must not be dropped or reported as refused.
	if errors.Is(err, rpc.ErrUnknownOutcome) || errors.Is(err, rules.ErrNoKey) {
		s.err.Store(new(err))
	} else if err != nil {
		s.err.CompareAndSwap(nil, new(err))
	}
	if s.left.Add(-int32(len(tags))) > 0 {
		return
	}
	s.memory.release()
	if failed := s.err.Load(); failed != nil {
		err = *failed
	}
	s.c.Confirmed(s.tag[:], err)
}

// MaxMessageBytes returns the setting balsa.amqp.message.max.bytes, as far as the memory limit allows.
func (s *Producers) MaxMessageBytes() int {
	return int(min(int64(s.Node.Config().AMQPMaxMessageBytes()), max(s.Memory.LargestMessage(), rpc.MaxMessage)))
}

// checkSize refuses a message that is too large to be published. A dead-lettered message is limited only by its target.
func (s *Producers) checkSize(m *message.Message) error {
	size := m.Size()
	if size <= rpc.MaxMessage-MessageReserve || m.Letter { // the setting is never below MaxMessage
		return nil
	}
	if limit := s.MaxMessageBytes() - MessageReserve; size > limit {
		return refusal.Errorf(refusal.Invalid,
			"message size %d is larger than the limit of %d (balsa.amqp.message.max.bytes, or the memory limit)", size, limit)
	}
	return nil
}
