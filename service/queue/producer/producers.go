// Package producer is the publishing side of a gateway. It routes messages, batches them for each partition, sends the
// batches to the partitions' leaders, and confirms them.
package producer

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// Producers publishes the messages of all clients of this broker. Its methods may be called concurrently.
type Producers struct {
	*host.Host
	rpc      *rpc.Client
	topology *topology.Topology

	ids         producerIDs
	diskFull    diskFull
	lanes       lanes
	placements  placements
	replies     sync.Map      // maps a broker ID to its *replySender
	keyless     atomic.Uint64 // counts the messages without a key, to spread them over partitions
	sharedAside atomic.Int64  // see sharedMemory

	mu        sync.RWMutex // guards the fields below
	producers map[meta.PartitionKey]*producer
	swept     time.Time // when dropIdle last checked the producers
	kept      int       // how many it kept then
}

// New returns the producers of a broker.
func New(c *rpc.Client, t *topology.Topology) *Producers {
	s := &Producers{
		Host: c.Host, rpc: c, topology: t, producers: map[meta.PartitionKey]*producer{},
		lanes:      lanes{waiting: map[laneKey][]flight{}, calls: map[laneKey]int{}},
		placements: placements{unfinished: map[meta.TopicID]map[placement]int{}},
	}
	s.Memory.Holdups.AddSource(s.holdups)
	return s
}

// Maintain drops idle producers and requests producer IDs before they run out. It is called periodically.
func (s *Producers) Maintain() {
	s.dropIdle()
	if s.Node.Image().QueueCount() > 0 {
		s.ids.refill(s)
	}
}

// Enqueue copies a message that has passed the topic's rules into the next batch of a partition.
func (s *Producers) Enqueue(
	key meta.PartitionKey, recordKey []byte, m *message.Message, c message.Confirmer, tag uint64,
) {
	s.enqueue(key, recordKey, 0, m, c, tag)
}

// enqueue is Enqueue for a message whose key has chosen among this number of partitions, unless that is 0.
func (s *Producers) enqueue(
	key meta.PartitionKey, recordKey []byte, among int32, m *message.Message, c message.Confirmer, tag uint64,
) {
	for {
		p := s.producerOf(key)
		if p.queue.RefusesClients() && !m.FromBroker { // rule R10
			c.Confirmed([]uint64{tag}, refusal.BrokerOnly(p.queue.Name))
			return
		}
		if p.add(recordKey, among, m, c, tag) {
			return
		}
	}
}

func (s *Producers) producerOf(key meta.PartitionKey) *producer {
	s.mu.RLock()
	p := s.producers[key]
	s.mu.RUnlock()
	if p != nil {
		return p
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p = s.producers[key]; p == nil {
		p = &producer{s: s, key: key, producerID: -1, batchLimit: batchLimit{bytes: rpc.MaxMessage}}
		if t := s.Node.Image().TopicByID(key.Topic); t != nil {
			p.queue, p.temporary = t.Queue, t.Temporary()
			p.ordered = t.Queue.OrdersByKey()
			p.added = p.ordered && key.Partition >= t.Queue.Partitions()
		}
		s.producers[key] = p
	}
	return p
}

const sweepEvery = time.Minute

// dropIdle removes the producers that have been idle for long or whose queues were deleted. There may be a producer for
// every queue, so it checks them only every sweepEvery, or when their number has doubled.
func (s *Producers) dropIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.swept) < sweepEvery && len(s.producers) <= 2*s.kept {
		return
	}
	for key, p := range s.producers {
		if p.retire() {
			delete(s.producers, key)
		}
	}
	s.swept, s.kept = time.Now(), len(s.producers)
}

// AwaitPublishes waits until the messages that this broker's clients have published to a partition are stored, so that
// a client can read what it has just published. It waits for at most a second, and not at all while its disk is full.
func (s *Producers) AwaitPublishes(ctx context.Context, key meta.PartitionKey) {
	s.mu.RLock()
	p := s.producers[key]
	s.mu.RUnlock()
	if p == nil || s.diskFull.has(p) {
		return
	}
	patience := time.NewTimer(time.Second)
	defer patience.Stop()
	if done := p.flushed(); done != nil {
		select {
		case <-done:
		case <-patience.C:
		case <-ctx.Done():
		}
	}
}

// Unconfirmed returns how many published messages are not stored yet, and the age of the oldest batch in flight.
func (s *Producers) Unconfirmed() (messages int64, longest time.Duration) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	now := time.Now()
	for _, p := range s.producers {
		p.mu.Lock()
		if p.running {
			messages += int64(p.next.count) + int64(p.sending)
			for i := range p.full {
				messages += int64(p.full[i].count)
			}
			if p.sending > 0 {
				longest = max(longest, now.Sub(p.since))
			}
		}
		p.mu.Unlock()
	}
	return messages, longest
}

// Store appends a batch that has no producer ID to a partition, whose leader may be any broker. It returns when the
// batch is committed. After an error, the batch may still have been stored.
func (s *Producers) Store(ctx context.Context, key meta.PartitionKey, batch record.Batch) error {
	if t := s.Node.Image().TopicByID(key.Topic); t != nil {
		if err := s.checkBatch(t, batch); err != nil {
			return err
		}
	}

	for pause := host.Backoff(); ctx.Err() == nil; {
		// Raft may keep the bytes of a request, so each attempt builds a new request.
		answer, err := s.rpc.Ask(ctx, clusterwire.KindAppend, append(rpc.Request(key, 0), batch...), rpc.Retry)
		if err != nil {
			return err
		}
		if len(answer) != 1 {
			return clusterwire.ErrMalformed
		}
		switch rpc.AppendOutcome(answer[0]) {
		case rpc.AppendStored:
			return nil
		case rpc.AppendTooLarge:
			return record.ErrTooLarge
		case rpc.AppendRefused:
			return rpc.ErrQueueFull
		case rpc.AppendDiskFull:
			return errors.New("queue: the leader's disk is full")
		case rpc.AppendRetry, rpc.AppendUnknownProducer:
			if err := refusal.IfReadOnly(s.Node.Image().TopicByID(key.Topic)); err != nil {
				return err
			}
		}
		if err := s.Sleep(pause.Next()); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// diskFull tracks the producers that are waiting because their leader's disk is full.
type diskFull struct {
	mu        sync.Mutex
	producers map[*producer]bool
	changed   chan struct{} // closed when the set becomes empty or non-empty
}

func (b *diskFull) has(p *producer) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.producers[p]
}

func (b *diskFull) set(p *producer, wait bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := len(b.producers) > 0
	if !wait {
		delete(b.producers, p)
	} else if b.producers == nil {
		b.producers = map[*producer]bool{p: true}
	} else {
		b.producers[p] = true
	}
	if before != (len(b.producers) > 0) && b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

// Blocked reports whether publishers are waiting because a disk is full. The reason is shown to clients.
func (s *Producers) Blocked() (reason string, blocked bool) {
	b := &s.diskFull
	b.mu.Lock()
	defer b.mu.Unlock()
	return "low on disk", len(b.producers) > 0
}

// BlockedChanged returns a channel that is closed when the result of Blocked next changes.
func (s *Producers) BlockedChanged() <-chan struct{} {
	b := &s.diskFull
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.changed == nil {
		b.changed = make(chan struct{})
	}
	return b.changed
}

// producerIDs hands out producer IDs from blocks that the controller allocates. It fetches the next block early, so
// that publishing continues while there is no controller.
type producerIDs struct {
	mu       sync.Mutex
	blocks   [][2]int64 // half-open ranges
	fetching bool
}

// lowIDs is the number of remaining IDs at which the next block is fetched.
const lowIDs = 100

// next returns an ID, or an error if there is none yet.
func (p *producerIDs) next(s *Producers) (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refillLocked(s)
	if len(p.blocks) == 0 {
		return 0, errNoID
	}
	b := &p.blocks[0]
	id := b[0]
	if b[0]++; b[0] == b[1] {
		p.blocks = p.blocks[1:]
	}
	return id, nil
}

// refill starts to fetch a block if few IDs are left.
func (p *producerIDs) refill(s *Producers) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refillLocked(s)
}

func (p *producerIDs) refillLocked(s *Producers) {
	left := int64(0)
	for _, b := range p.blocks {
		left += b[1] - b[0]
	}
	if left <= lowIDs && !p.fetching {
		p.fetching = true
		s.Go(func() { p.fetch(s) })
	}
}

var errNoID = errors.New("queue: the controller has not given producer IDs yet")

// fetch gets a block from the controller.
func (p *producerIDs) fetch(s *Producers) {
	pause := host.Backoff()
	for {
		ctx, cancel := context.WithTimeout(s.Ctx, rpc.AttemptTimeout)
		first, count, err := s.Node.Admin.ProducerIDs(ctx)
		cancel()
		if err != nil && s.Sleep(pause.Next()) == nil {
			continue
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.fetching = false
		if err == nil && count > 0 {
			p.blocks = append(p.blocks, [2]int64{first, first + int64(count)})
		}
		return
	}
}
