package rocketmq

import (
	"errors"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

const (
	// storeTime is how long a request waits for its messages to be stored. They may still be stored later. A partition
	// that has stored nothing for this long gets no more messages.
	storeTime = 20 * time.Second
	// maxPooledRecords is the largest buffer that an unused encoder keeps.
	maxPooledRecords = 2 << 20
)

var (
	errStalled = errors.New("the queue has stored nothing for " + storeTime.String() +
		": it has no leader, or a disk is full")
	errBacklog  = errors.New("the broker's memory is full of messages that are not stored yet")
	errTimedOut = errors.New("the message was not stored within " + storeTime.String() + ", but may be stored later")
)

var encoders = sync.Pool{New: func() any { return new(records.Encoder) }}

func releaseEncoder(e *records.Encoder) {
	if e.Reset(); cap(e.Data) <= maxPooledRecords {
		encoders.Put(e)
	}
}

// store appends messages at consecutive offsets of a partition, with the extra headers. The messages are copied. It
// calls done once, possibly before it returns, and done must not block. The error is nil only after a majority has
// committed the messages (rule R1).
func (s *Server) store(
	r *request, t *meta.Topic, partition int32, messages []wire.Message, delayed bool, extra []record.Header,
	done func(first int64, err error),
) {
	if partition < 0 || int(partition) >= len(t.Partitions) {
		done(0, refuse(wire.SystemError, "the topic %.200q has no queue %d", topology.Name(t), partition))
		return
	}
	e := encoders.Get().(*records.Encoder)
	defer releaseEncoder(e)
	e.ForQueue = t.HasLedger()
	for i := range messages {
		e.Add(&messages[i], extra...)
	}
	e.Delayed = delayed
	if p := s.beginStore(r, t, partition, len(e.Data), e.Count, done); p != nil {
		s.queues.EnqueueRecords(p.key, e.Records, p, 0)
	}
}

// beginStore returns the confirmer for messages that are about to be enqueued. If their partition has stalled, it
// calls done and returns nil.
func (s *Server) beginStore(
	r *request, t *meta.Topic, partition int32, bytes, count int, done func(first int64, err error),
) *pendingStore {
	p := &pendingStore{
		s: s, topic: t, key: meta.PartitionKey{Topic: t.ID, Partition: partition}, bytes: bytes, count: count,
		first: -1, done: done, conn: r.conn,
	}
	if err := s.backlog.add(p.key, p.bytes); err != nil {
		done(0, err)
		return nil
	}
	r.charge(p.bytes)
	r.conn.unstored.Add(1)
	p.mu.Lock()
	p.timer = time.AfterFunc(storeTime, p.giveUp)
	p.mu.Unlock()
	return p
}

// pendingStore is the message.OffsetConfirmer of one call of store.
type pendingStore struct {
	s            *Server
	conn         *conn
	topic        *meta.Topic
	key          meta.PartitionKey
	bytes, count int

	mu                sync.Mutex // guards the fields below
	timer             *time.Timer
	stored, confirmed int
	first             int64
	err               error
	done              func(first int64, err error) // nil once it was called
}

// Stored implements message.OffsetConfirmer.
func (p *pendingStore) Stored(tags []uint64, _ int32, first int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stored == 0 {
		p.first = first
	}
	p.stored += len(tags)
}

// Confirmed implements message.Confirmer.
func (p *pendingStore) Confirmed(tags []uint64, err error) {
	p.mu.Lock()
	if p.err == nil {
		p.err = err
	}
	p.confirmed += len(tags)
	if p.confirmed < p.count {
		p.mu.Unlock()
		return
	}
	p.timer.Stop()
	done, first, err := p.done, p.first, p.outcomeLocked()
	p.done = nil
	p.mu.Unlock()

	p.conn.unstored.Add(-1)
	p.s.backlog.remove(p.key, p.bytes)
	if err == nil {
		p.s.m.sent.Add(float64(p.count))
	}
	if done != nil {
		done(first, err)
	}
}

func (p *pendingStore) outcomeLocked() error {
	switch {
	case errors.Is(p.err, rpc.ErrTooLarge):
		return tooLargeFor(topology.Name(p.topic))
	case p.err == nil && p.stored < p.count: // the producer confirms the messages of a deleted topic, as AMQP requires
		return noTopic(topology.Name(p.topic))
	}
	return p.err
}

func (p *pendingStore) giveUp() {
	p.mu.Lock()
	done := p.done
	p.done = nil
	p.mu.Unlock()
	if done != nil {
		done(0, errTimedOut)
	}
}

// backlog counts the messages that are not stored yet. The producers of the queue engine keep them for as long as their
// partition has no leader, also after the client has disconnected. Its methods may be called concurrently.
type backlog struct {
	mu         sync.Mutex // guards the fields below
	bytes      int
	partitions map[meta.PartitionKey]partitionBacklog
}

type partitionBacklog struct {
	requests   int
	progressed time.Time
}

// add counts a request, unless its partition has stalled. That keeps one unavailable partition from using up the memory
// of the others.
func (b *backlog) add(key meta.PartitionKey, bytes int) error {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	p, waiting := b.partitions[key]
	switch {
	case !waiting:
		p.progressed = now
	case now.Sub(p.progressed) > storeTime:
		return errStalled
	}
	if b.partitions == nil {
		b.partitions = map[meta.PartitionKey]partitionBacklog{}
	}
	p.requests++
	b.partitions[key] = p
	b.bytes += bytes
	return nil
}

func (b *backlog) remove(key meta.PartitionKey, bytes int) {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bytes -= bytes
	if left := b.partitions[key].requests - 1; left > 0 {
		b.partitions[key] = partitionBacklog{left, now}
	} else {
		delete(b.partitions, key)
	}
}

func (b *backlog) size() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes
}
