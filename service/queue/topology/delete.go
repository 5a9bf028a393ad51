package topology

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// DeletionTimeout is how long a broker tries to delete a queue that it has closed to new consumers. It then reopens the
// queue.
const DeletionTimeout = 10 * time.Second

// DeleteQueue deletes a queue and returns how many messages it had. It succeeds if the queue does not exist. A stream
// is deleted with all its records. A topic that was not declared as a queue or stream is refused, because clean-up
// scripts for RabbitMQ find it in the list of queues.
func (s *Topology) DeleteQueue(
	ctx context.Context, vhost, name, owner string, ifUnused, ifEmpty bool,
) (messages int64, err error) {
	topic := s.Node.Image().Queue(vhost, name)
	if topic == nil {
		return 0, s.awaitNoQueue(ctx, vhost, name)
	}
	if topic.HoldsRegistry() {
		return 0, refusal.Errorf(refusal.Invalid, "'%s' holds the schema registry, and is not a queue", topic.Name)
	}
	if topic.Queue == nil {
		return 0, refusal.Errorf(refusal.Invalid,
			"'%s' is a Kafka topic, not a declared queue or stream: use `balsa topic delete`", topic.Name)
	}
	if err := CheckOwner(topic, owner); err != nil {
		return 0, err
	}
	return s.DeleteTopic(ctx, topic, ifUnused, ifEmpty)
}

// DeleteTopic deletes the topic of a queue or stream. A queue is first closed to new consumers, so that none can attach
// between the check of ifUnused and ifEmpty and the deletion (rule Q11). Without these conditions, a sleeping queue is
// not closed, because that would wake it. A queue that awaits its restore is neither closed nor counted.
func (s *Topology) DeleteTopic(
	ctx context.Context, topic *meta.Topic, ifUnused, ifEmpty bool,
) (messages int64, err error) {
	if !topic.HasLedger() {
		if err := s.checkStream(ctx, topic, ifUnused, ifEmpty); err != nil {
			return 0, err
		}
	}

	// Only a leader can close or count a queue, and a restore can take hours to provide one.
	asks := topic.HasLedger() && !s.awaitsRestore(topic)
	if topic.HasLedger() && !asks && (ifUnused || ifEmpty) {
		return 0, refusal.Errorf(refusal.Invalid,
			"if-empty and if-unused cannot be checked for queue '%s' while it is being restored", Name(topic))
	}

	// Close the queue, which checks the conditions, or only count its messages.
	closes := asks && (ifUnused || ifEmpty || !s.asleep(topic))
	if asks {
		if closes {
			messages, err = s.closeQueue(ctx, topic, ifUnused, ifEmpty)
		} else {
			err = s.rpc.EachLedger(ctx, topic, func(st rpc.Status) { messages += st.Ready + st.Removed }, rpc.OpStatus)
		}
		if err != nil && s.Node.Image().TopicByID(topic.ID) == nil {
			return 0, refusal.Of(s.Node.Lease.Everywhere(ctx)) // another client or auto-delete has deleted it first
		}
		if err != nil {
			return 0, refusal.Of(err)
		}
	}

	// Delete the topic, and undo the steps above if that fails.
	limited, cancel := context.WithTimeout(ctx, DeletionTimeout)
	defer cancel()
	s.untrack(topic)
	err = s.Node.Admin.DeleteTopics(limited, []meta.TopicID{topic.ID})[0]
	if errors.Is(err, meta.ErrUnknownTopicID) {
		return 0, refusal.Of(s.Node.Lease.Everywhere(ctx)) // another client has deleted it first
	}
	if err != nil {
		s.track(topic)
	}
	if err != nil && closes {
		// If this fails too, the leader reopens the queue later.
		again, done := context.WithTimeout(context.WithoutCancel(ctx), DeletionTimeout)
		err = errors.Join(err, s.reopen(again, topic))
		done()
	}
	if err == nil {
		err = s.Node.Lease.Everywhere(ctx)
	}
	return messages, refusal.Of(err)
}

// checkStream checks the conditions for the deletion of a stream. It refuses a condition that it cannot check.
func (s *Topology) checkStream(ctx context.Context, t *meta.Topic, ifUnused, ifEmpty bool) error {
	if ifUnused {
		return refusal.Errorf(refusal.Invalid,
			"if-unused cannot be checked for stream '%s', because its readers are not registered", Name(t))
	}
	if !ifEmpty {
		return nil
	}

	// Delayed messages move from their queue to the stream, so look there first. Only closing it counts them.
	if delayed := delayQueueOf(s.Node.Image(), t.Queue.VHost, Name(t)); delayed != nil {
		if _, err := s.closeQueue(ctx, delayed, false, true); err != nil {
			return refusal.Of(err)
		}
		if err := s.reopen(ctx, delayed); err != nil {
			return refusal.Of(err)
		}
	}

	switch length, err := s.streamLength(ctx, t); {
	case length > 0:
		return refusal.Errorf(refusal.Invalid, "stream '%s' not empty", Name(t))
	case err != nil:
		return refusal.Errorf(refusal.Invalid, "if-empty cannot be checked for stream '%s' now: %v", Name(t), err)
	}
	return nil
}

// delayQueueOf returns the queue that holds the delayed messages of a stream, or nil.
func delayQueueOf(img *meta.Image, vhost, stream string) *meta.Topic {
	t := img.Queue(vhost, options.DerivedName(options.DelayPrefix, stream))
	if t == nil || !t.HasLedger() {
		return nil
	}
	return t
}

// asleep reports whether all partitions of a topic sleep.
func (s *Topology) asleep(t *meta.Topic) bool {
	for p := range int32(len(t.Partitions)) {
		if !s.Node.Asleep(t.ID, p) {
			return false
		}
	}
	return true
}

// awaitsRestore reports whether a running restore has created a topic, and some partition of it has no leader yet.
func (s *Topology) awaitsRestore(t *meta.Topic) bool {
	if restore := s.Node.Image().Restore; !restore.Running() || !restore.Created(t.ID) {
		return false
	}
	for p := range int32(len(t.Partitions)) {
		if _, led := s.Node.Leader(t.ID, p); !led {
			return true
		}
	}
	return false
}

// PurgeQueue removes the messages of a queue that are not assigned to a consumer, and returns how many it removed.
func (s *Topology) PurgeQueue(ctx context.Context, vhost, name, owner string) (messages int64, err error) {
	topic, err := Lookup(s.Node.Image(), vhost, name, owner)
	if err != nil {
		return 0, err
	}
	if !topic.HasLedger() {
		return 0, refusal.Errorf(refusal.Unsupported,
			"stream '%s' in vhost '%s' cannot be purged: reading removes nothing from a stream", name, vhost)
	}
	if err := refusal.IfMirrored(topic); err != nil {
		return 0, err
	}
	err = s.rpc.EachLedger(ctx, topic, func(st rpc.Status) { messages += st.Removed }, rpc.OpPurge)
	return messages, refusal.Of(err)
}

// closeQueue closes the ledgers of a queue to new consumers before the queue is deleted (rule Q11), and returns the
// number of ready messages. It fails with a *refusal.Error if the condition ifUnused or ifEmpty is requested and not
// met.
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
		messages += st.Ready + st.Removed
		switch {
		case st.Closed || refused != nil:
		case ifUnused && st.Consumers > 0:
			refused = refusal.Errorf(refusal.Invalid, "queue '%s' in use", Name(t))
		default:
			refused = refusal.Errorf(refusal.Invalid, "queue '%s' not empty", Name(t))
		}
	}, op...)
	if refused != nil {
		return messages, errors.Join(refused, s.reopen(ctx, t))
	}
	return messages, err
}

// reopen undoes closeQueue after a failed deletion.
func (s *Topology) reopen(ctx context.Context, t *meta.Topic) error {
	return s.rpc.EachLedger(ctx, t, func(rpc.Status) {}, rpc.OpReopen)
}

// CancelDelayed removes delayed messages before they are due, and returns how many it removed. It removes the message
// at an offset of a partition or, if offset is negative, all messages with the given message ID.
func (s *Topology) CancelDelayed(
	ctx context.Context, vhost, queue string, partition int32, offset int64, id string,
) (removed int64, err error) {
	img := s.Node.Image()
	t := img.Queue(vhost, queue)
	if t == nil {
		return 0, refusal.NoQueue(vhost, queue)
	}
	if !t.HasLedger() {
		if t = delayQueueOf(img, vhost, queue); t == nil {
			return 0, nil // the stream never had a delayed message
		}
	}
	if partition < 0 || int(partition) >= len(t.Partitions) {
		return 0, refusal.Errorf(refusal.Invalid, "queue '%s' has no partition %d", queue, partition)
	}
	if err := refusal.IfMirrored(t); err != nil {
		return 0, err
	}
	op := append(binary.AppendVarint([]byte{rpc.OpCancelDelayed}, offset), id...)
	if offset < 0 {
		err = s.rpc.EachLedger(ctx, t, func(st rpc.Status) { removed += st.Removed }, op...)
		return removed, err
	}
	st, err := s.rpc.Ledger(ctx, meta.PartitionKey{Topic: t.ID, Partition: partition}, op...)
	return st.Removed, err
}
