package topology

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/options"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/rpc"
)

// DeletionTimeout is how long a broker tries to delete a closed queue before it reopens the queue.
const DeletionTimeout = 10 * time.Second

// DeleteQueue deletes a queue and the messages in it, and returns how many there were. What does not exist counts as deleted. A stream and
// a topic of Kafka clients are deleted with all their records.
func (s *Topology) DeleteQueue(ctx context.Context, vhost, name, owner string, ifUnused, ifEmpty bool) (messages int64, err error) {
	topic := s.Node.Image().Queue(vhost, name)
	if topic == nil {
		return 0, nil
	}
	if err := CheckOwner(topic, owner); err != nil {
		return 0, err
	}
	return s.DeleteTopic(ctx, topic, ifUnused, ifEmpty)
}

// DeleteTopic deletes the topic of a queue or stream. A queue is closed before, so that nobody loses a message to the deletion (rule Q11).
func (s *Topology) DeleteTopic(ctx context.Context, topic *meta.Topic, ifUnused, ifEmpty bool) (messages int64, err error) {
	if topic.HasLedger() {
		messages, err = s.closeQueue(ctx, topic, ifUnused, ifEmpty)
		if err != nil && s.Node.Image().TopicsByID[topic.ID] == nil {
			return 0, nil // another client was first, or nobody used it any more
		}
		if err != nil {
			return 0, refusal.Of(err)
		}
	}
	limited, cancel := context.WithTimeout(ctx, DeletionTimeout)
	defer cancel()
	s.untrack(topic)
	err = s.Node.DeleteTopics(limited, []meta.TopicID{topic.ID})[0]
	if errors.Is(err, meta.ErrUnknownTopicID) {
		return 0, nil // another client was first
	}
	if err != nil && topic.HasLedger() {
		s.track(topic)
		again, done := context.WithTimeout(context.WithoutCancel(ctx), DeletionTimeout) // later its leader does it
		err = errors.Join(err, s.reopen(again, topic))
		done()
	}
	if err == nil {
		err = s.Node.Everywhere(ctx)
	}
	return messages, refusal.Of(err)
}

// PurgeQueue settles the messages of a queue that no consumer holds, and returns how many there were.
func (s *Topology) PurgeQueue(ctx context.Context, vhost, name, owner string) (messages int64, err error) {
	topic, err := Lookup(s.Node.Image(), vhost, name, owner)
	if err != nil {
		return 0, err
	}
	if !topic.HasLedger() {
		return 0, refusal.Errorf(refusal.Unsupported, "stream '%s' in vhost '%s' cannot be purged: reading removes nothing from a stream", name, vhost)
	}
	err = s.rpc.EachLedger(ctx, topic, func(st rpc.Status) { messages += st.Removed }, rpc.OpPurge)
	return messages, refusal.Of(err)
}

// closeQueue closes a queue for consumers and publishers, so that it can be deleted (rule Q11). It refuses with a *refusal.Error if the queue has consumers or
// messages that it must not have. It returns the messages that the queue had.
func (s *Topology) closeQueue(ctx context.Context, t *meta.Topic, ifUnused, ifEmpty bool) (messages int64, err error) {
	condition := uint64(ledger.CloseAlways)
	if ifUnused || ifEmpty {
		condition = 0
	}
	if ifUnused {
		condition |= ledger.CloseUnused
	}
	if ifEmpty {
		condition |= ledger.CloseEmpty
	}
	var refused error
	op := binary.AppendUvarint([]byte{rpc.OpClose}, condition)
	err = s.rpc.EachLedger(ctx, t, func(st rpc.Status) {
		messages += st.Ready
		switch {
		case st.Closed || refused != nil:
		case ifUnused && st.Consumers > 0:
			refused = refusal.Errorf(refusal.Invalid, "queue '%s' in use", t.Name)
		default:
			refused = refusal.Errorf(refusal.Invalid, "queue '%s' not empty", t.Name)
		}
	}, op...)
	if refused != nil {
		return messages, errors.Join(refused, s.reopen(ctx, t))
	}
	return messages, err
}

// reopen takes closeQueue back: the queue could not be deleted.
func (s *Topology) reopen(ctx context.Context, t *meta.Topic) error {
	return s.rpc.EachLedger(ctx, t, func(rpc.Status) {}, rpc.OpReopen)
}

// CancelDelayed removes delayed messages of a queue before their time has come, and returns how many: the one at an offset of a partition, or if
// offset is negative all that have a message ID.
func (s *Topology) CancelDelayed(ctx context.Context, vhost, queue string, partition int32, offset int64, id string) (removed int64, err error) {
	img := s.Node.Image()
	t := img.Queue(vhost, queue)
	if t == nil {
		return 0, refusal.NoQueue(vhost, queue)
	}
	if err := img.NeedsLevel(meta.PrioritiesLevel, "delayed messages"); err != nil {
		return 0, refusal.Of(err)
	}
	if !t.HasLedger() {
		if t = img.Queue(vhost, options.DerivedName(options.DelayPrefix, queue)); t == nil || !t.HasLedger() {
			return 0, nil // the stream never had a delayed message
		}
	}
	if partition < 0 || int(partition) >= len(t.Partitions) {
		return 0, refusal.Errorf(refusal.Invalid, "queue '%s' has no partition %d", queue, partition)
	}
	op := append(binary.AppendVarint([]byte{rpc.OpCancelDelayed}, offset), id...)
	if offset < 0 {
		err = s.rpc.EachLedger(ctx, t, func(st rpc.Status) { removed += st.Removed }, op...)
		return removed, err
	}
	st, err := s.rpc.Ledger(ctx, meta.PartitionKey{Topic: t.ID, Partition: partition}, op...)
	return st.Removed, err
}
