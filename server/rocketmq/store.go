package rocketmq

import (
	"errors"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// storeTime is how long a request waits for its messages to be stored. They may still be stored later. A partition that
// has stored nothing for this long gets no more messages.
const storeTime = 20 * time.Second

var (
	errStalled = errors.New("the queue has stored nothing for " + storeTime.String() +
		": it has no leader, or a disk is full")
	errTimedOut = errors.New("the message was not stored within " + storeTime.String() + ", but may be stored later")
)

// whenStored receives the outcome of a write, with the place at which its first message is stored for now. It must not
// block. The error is nil only after a majority has committed the messages (rule R1).
type whenStored func(at wire.Position, offset int64, err error)

// receipt returns a receipt that calls done once, unless its write returns an error.
func (r *request) receipt(done whenStored) *pendingStore {
	return &pendingStore{r: r, first: -1, done: done}
}

// pendingStore is the gateway.Receipt of one write.
type pendingStore struct {
	r            *request
	topic        *meta.Topic
	key          meta.PartitionKey
	bytes, count int

	mu                sync.Mutex // guards the fields below
	timer             *time.Timer
	stored, confirmed int
	first             int64
	err               error
	done              whenStored // nil once it was called
}

// Begin implements gateway.Receipt. It refuses messages for a partition that has stalled.
func (p *pendingStore) Begin(t *meta.Topic, partition int32, bytes, count int) error {
	p.topic = t
	p.key = meta.PartitionKey{Topic: t.ID, Partition: partition}
	p.bytes = bytes
	p.count = count
	if err := p.r.conn.s.backlog.add(p.key, bytes); err != nil {
		return err
	}
	p.r.charge(bytes)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.timer = time.AfterFunc(storeTime, p.giveUp)
	return nil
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

	p.r.conn.s.backlog.remove(p.key, p.bytes)
	if err == nil {
		p.r.conn.s.m.sent.Add(float64(p.count))
	}
	if done != nil {
		done(positionIn(p.topic, p.key.Partition, first), first, err)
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
		done(0, 0, errTimedOut)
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
