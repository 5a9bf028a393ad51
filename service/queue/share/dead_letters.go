package share

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// A record that was rejected or has reached the delivery limit stays in the ledger until it is committed to the
// dead-letter topic (rule S6). If the leader fails before the record is settled, the next leader writes it again.

const (
	// letterTimeout limits one attempt to store a batch in the dead-letter topic.
	letterTimeout = 15 * time.Second
	// maxLetterPause limits the backoff between attempts.
	maxLetterPause = 10 * time.Second
	// maxLetterBatch limits the size of a batch for the dead-letter topic, unless a single record is larger.
	maxLetterBatch = 512 << 10
	// recordOverhead allows for a record's length fields and the batch header.
	recordOverhead = 128
)

// startDeadLetters starts writeLetters if records await dead-lettering. b.mu must be held.
func (b *sharePartition) startDeadLetters() {
	if !b.deadLettering && b.ledger != nil && slices.ContainsFunc(b.ledger.spans, span.dead) {
		b.deadLettering = b.l.s.tasks.Go(b.writeLetters)
	}
}

// writeLetters runs until no record awaits dead-lettering, or this broker stops being the leader.
func (b *sharePartition) writeLetters() {
	backoff := retry.Backoff{Min: retryPause, Max: maxLetterPause}
	for {
		b.mu.Lock()
		ledger := b.ledger
		var dead []span
		if ledger != nil {
			dead = slices.DeleteFunc(slices.Clone(ledger.spans), func(s span) bool { return !s.dead() })
		}
		b.deadLettering = len(dead) > 0
		b.mu.Unlock()
		// Dead-letter a record only after its rejection is committed.
		if len(dead) == 0 || b.l.latest().wait(b.l.ctx) != nil {
			return
		}
		upTo, err := b.sendLetters(dead)
		if err != nil {
			b.mu.Lock()
			b.stalled = true
			b.wake()
			b.mu.Unlock()
			if b.l.leads() {
				b.l.s.count(failedLetters, 1)
				b.l.s.log.Warn("Cannot write to the dead-letter topic of a share group; retrying",
					"group", b.group, "topic", b.l.m.topic, "partition", b.l.m.key.Partition, "err", err)
			}
			if backoff.Wait(b.l.ctx) != nil {
				return
			}
			continue
		}
		backoff.Reset()
		b.mu.Lock()
		b.stalled = false
		for _, s := range dead {
			if b.ledger == ledger && s.first <= upTo {
				b.settle(s.first, min(s.last, upTo))
			}
		}
		b.publish()
		b.mu.Unlock()
	}
}

// sendLetters writes one batch to the dead-letter topic, with as many of the given records as fit. It returns the
// offset up to which the records were handled.
func (b *sharePartition) sendLetters(dead []span) (upTo int64, err error) {
	s := b.l.s
	set := s.settings(b.group)
	ctx, cancel := context.WithTimeout(b.l.ctx, letterTimeout)
	defer cancel()
	t, err := b.destination(ctx, set)
	if err != nil {
		return 0, err
	}
	target, _ := config.ResolveTopic(t.Configs, s.node.Config())
	w := letterWriter{b: b, copies: set.CopyDeadRecords, largest: target.MaxMessageBytes, now: time.Now().UnixMilli()}
	if upTo, err = w.writeAll(dead); err != nil || w.batch.Len() == 0 {
		return upTo, err
	}
	n := w.batch.Len()
	key := meta.PartitionKey{Topic: t.ID, Partition: b.l.m.key.Partition % int32(len(t.Partitions))}
	if err := s.store(ctx, key, w.batch.Build()); err != nil {
		return 0, err
	}
	s.count(writtenLetters, int64(n))
	return upTo, nil
}

// destination returns where the dead-lettered records go. Without a dead-letter topic, they have reached the default
// delivery limit, or the topic's setting was removed meanwhile. They then go to a queue that is derived from their
// topic, so that the ACLs of that topic protect the copies.
func (b *sharePartition) destination(ctx context.Context, set *settings) (*meta.Topic, error) {
	s := b.l.s
	if set.DeadLetterTopic != "" {
		return s.findLetterTopic(ctx, set.DeadLetterTopic)
	}

	from := s.node.Image().TopicByID(b.l.m.key.Topic)
	if from == nil || s.queues == nil {
		return nil, errors.New("the topic is deleted, or the broker has no queues")
	}
	name := meta.QueueName{VHost: from.VHost(), Name: topology.Name(from)}

	// A team that reads a shared topic creates nothing in the owner's virtual host.
	taker := meta.QualifierOf(b.group)
	if shared := s.node.Image().SharedAs(from, taker); shared != "" {
		name = meta.QueueName{VHost: taker, Name: shared}
	}
	return s.queues.Ensure(name.VHost, options.DerivedName(options.FailedPrefix, name.Name), nil)
}

// findLetterTopic returns the dead-letter topic. It creates the topic if it is missing and the broker's settings allow
// that.
func (s *Service) findLetterTopic(ctx context.Context, name string) (*meta.Topic, error) {
	t, err := letterTopic(name, s.node.Image(), s.node.Config())
	if t != nil || err != nil {
		return t, err
	}
	made, errs := s.node.Admin.CreateTopics(ctx, []admin.TopicSpec{{
		Name: name, Partitions: -1, ReplicationFactor: -1, Needed: true,
		Configs: map[string]string{takesLetters: "true", "cleanup.policy": "delete"},
	}}, false)
	return made[0], errs[0]
}

// letterWriter builds one batch for the dead-letter topic.
type letterWriter struct {
	b       *sharePartition
	copies  bool
	largest int // the target topic's max.message.bytes
	now     int64
	batch   record.Builder
}

// writeAll adds dead-lettered records until the batch is full, and returns the last offset that it has handled. It
// skips offsets without a record. A record that retention has deleted is added without its key and value.
func (w *letterWriter) writeAll(dead []span) (upTo int64, err error) {
	log := w.b.l.log
	it := partition.BatchIterator{Log: log, End: log.HighWatermark(), HeadersOnly: true}
	defer it.Release()
	for _, s := range dead {
		for s.first <= s.last {
			if s.first < log.LogStart() {
				if !w.add(s.state, &record.Record{Offset: s.first}) {
					return s.first - 1, nil
				}
				s.first++
				continue
			}
			b, err := it.Seek(w.b.l.ctx, s.first)
			if err != nil {
				return 0, err
			}
			if b == nil || b.First > s.last {
				break
			}
			refused := int64(-1)
			err = eachRecord(&it, s.first, s.last, func(rec *record.Record, _ bool) bool {
				if !w.add(s.state, rec) {
					refused = rec.Offset
				}
				return refused < 0
			})
			if err != nil || refused >= 0 {
				return refused - 1, err
			}
			s.first = b.Last + 1
		}
	}
	return maxOffset, nil
}

// add adds a dead-lettered record, or returns false if the batch is full. It omits the key and value if they are too
// large for the target topic.
func (w *letterWriter) add(st state, rec *record.Record) bool {
	why := "Offset rejected by client."
	if st.status == exhausted {
		why = "Offset delivery count exceeded the threshold."
	}
	m := w.b.l.m
	var headers []record.Header
	size := recordOverhead
	for _, h := range [][2]string{
		{"topic", m.topic},
		{"partition", strconv.Itoa(int(m.key.Partition))},
		{"offset", strconv.FormatInt(rec.Offset, 10)},
		{"group", w.b.group},
		{"delivery.count", strconv.Itoa(int(st.deliveries))},
		{"message", why},
	} {
		name := "__dlq.errors." + h[0]
		headers = append(headers, record.Header{Key: []byte(name), Value: []byte(h[1])})
		size += len(name) + len(h[1])
	}
	var key, value []byte
	if w.copies && size+len(rec.Key)+len(rec.Value) <= w.largest {
		key, value = rec.Key, rec.Value
	}
	if w.batch.Len() > 0 && w.batch.Bytes()+size+len(key)+len(value) > min(w.largest, maxLetterBatch) {
		return false
	}
	w.batch.Add(w.now, key, value, headers...)
	return true
}

// awaitLetters delays the response to a rejection until the rejected records are in the dead-letter topic, which
// normally takes milliseconds. It gives up at the deadline or when a write fails. That is safe, because the rejection
// is committed and the records are written later (rule S6).
func (b *sharePartition) awaitLetters(ctx context.Context, deadline time.Time, of *ledger, rejected []span) {
	if len(rejected) == 0 {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for {
		b.mu.Lock()
		rejected = slices.DeleteFunc(rejected, func(s span) bool { return len(of.within(s.first, s.last)) == 0 })
		waiting := len(rejected) > 0 && b.ledger == of
		if waiting && !time.Now().Before(deadline) {
			b.stalled = true
		}
		done, changed := !waiting || b.stalled, b.changes()
		b.mu.Unlock()
		if done || ctx.Err() != nil {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		case <-b.l.ctx.Done():
			return
		}
	}
}
