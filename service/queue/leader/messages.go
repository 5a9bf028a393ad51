package leader

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// messageCache reads a partition's messages from the log. It caches the most recently used batches, because consecutive
// messages of one batch often go to different consumers.
type messageCache struct {
	mu      iolock.Mutex   // guards batches, span, parser and all; held during disk reads
	batches []*cachedBatch // the most recently used is last
	span    cacheSpan
	parser  message.Parser
	all     *messageCaches // set by the first read
	ahead   readAheadCache
	idle    atomic.Int32 // calls of evictIdle since the last use; -1 if the cache is empty
}

// cachedBatch is a batch of the log, or a part of a large one, with its parsed messages. It is immutable.
type cachedBatch struct {
	base, next int64 // the half-open range of its offsets
	stored     []stored
	data       record.Batch // uncompressed
}

func (b *cachedBatch) size() int64 { return int64(cap(b.data) + cap(b.stored)*copyOverhead) }

type stored struct {
	offset  int64
	time    int64 // when the leader appended it, in Unix ms
	message message.Message
	key     []byte  // the record key
	origin  *origin // nil unless the record is a relocated copy
}

// read returns the message at a committed offset. The message shares memory with an immutable batch. All offsets below
// `end` must be committed.
func (m *messageCache) read(l *Leadership, offset, end int64) (stored, error) {
	if kept, ok := m.ahead.find(offset); ok {
		return kept, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	b, err := m.find(l, offset, end)
	if err != nil {
		return stored{}, err
	}
	if i := offset - b.base; i < int64(len(b.stored)) && b.stored[i].offset == offset { // Most batches have no gaps.
		return b.stored[i], nil
	}
	i, ok := slices.BinarySearchFunc(b.stored, offset, func(s stored, offset int64) int { return int(s.offset - offset) })
	if !ok {
		return stored{}, rpc.ErrNoMessage
	}
	return b.stored[i], nil
}

// batch returns the batch that contains an offset.
func (m *messageCache) batch(l *Leadership, offset, end int64) (*cachedBatch, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.find(l, offset, end)
}

func (m *messageCache) find(l *Leadership, offset, end int64) (*cachedBatch, error) {
	m.idle.Store(0)
	for i, b := range slices.Backward(m.batches) {
		if b.base <= offset && offset < b.next {
			if last := len(m.batches) - 1; i < last {
				copy(m.batches[i:], m.batches[i+1:])
				m.batches[last] = b
			}
			return b, nil
		}
	}
	l.touch() // Maintain empties the cache later
	if l.s.Memory.Caches.Full() {
		m.dropLocked(len(m.batches))
	}
	data, err := l.readBatch(offset, end)
	if errors.Is(err, partition.ErrOffsetOutOfRange) {
		return nil, rpc.ErrNoMessage
	}
	if err != nil {
		return nil, err
	}
	part, err := l.partAt(data, offset)
	if err != nil {
		return nil, err
	}
	data = part.Data
	b := &cachedBatch{base: min(offset, part.First), next: part.Next, data: data}
	if !data.Control() {
		b.stored = make([]stored, 0, data.Count())
		// The batch is uncompressed, so the records point into its memory and stay valid.
		err = record.ForEach(data, record.Limits{}, func(r *record.Record) bool {
			s, _ := asStored(&m.parser, data, r)
			b.stored = append(b.stored, s)
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	m.keep(l, b)
	return b, nil
}

// keep caches a batch, if necessary in place of those of other queues.
func (m *messageCache) keep(l *Leadership, b *cachedBatch) {
	if m.all == nil {
		m.all = &l.s.caches
		context.AfterFunc(l.ctx, m.evict)
	}
	room := m.span.afterMiss(b.next, m.all.memory.Crowded())
	m.dropLocked(max(len(m.batches)+1-room, 0))
	m.all.shrink()
	if l.ctx.Err() == nil {
		m.batches = append(m.batches, b)
		m.all.memory.Add(b.size())
		m.all.note(m)
	}
}

// dropLocked removes the n least recently used batches.
func (m *messageCache) dropLocked(n int) {
	if n == 0 {
		return
	}
	for _, b := range m.batches[:n] {
		m.all.memory.Release(b.size())
	}
	m.batches = slices.Delete(m.batches, 0, n)
	m.all.note(m)
}

// partAt returns the uncompressed records of a batch. If they or their parsed messages would take too much memory, it
// returns only the part that covers the offset.
func (l *Leadership) partAt(b record.Batch, offset int64) (record.Part, error) {
	maxBytes := min(l.s.Memory.BatchPart(), meta.MaxQueueBatch)
	maxRecords := int(maxBytes / copyOverhead)
	if int(b.Count()) <= maxRecords {
		if b.Codec() == record.CodecNone {
			return record.Whole(b), nil
		}
		// The size is not known in advance. A batch that exceeds the usual size starts again with room for the largest.
		if part, err := l.decompressUsual(b); !errors.Is(err, record.ErrTooLarge) {
			return part, err
		}
	}
	largest := min(l.s.Memory.LargestBatch(), meta.MaxQueueBatch) // a single record may be that large
	if err := l.s.Memory.Reads.Acquire(l.ctx, largest); err != nil {
		return record.Part{}, err
	}
	defer l.s.Memory.Reads.Release(largest)
	return record.PartAt(b, offset, int(maxBytes), maxRecords)
}

// decompressUsual returns record.ErrTooLarge if the records exceed memory.ReadEstimate.
func (l *Leadership) decompressUsual(b record.Batch) (record.Part, error) {
	if err := l.s.Memory.Reads.Acquire(l.ctx, memory.ReadEstimate); err != nil {
		return record.Part{}, err
	}
	defer l.s.Memory.Reads.Release(memory.ReadEstimate)
	plain, err := record.Rewrite(b, record.CodecNone, 0, record.Limits{MaxDecompressedBytes: memory.ReadEstimate})
	if err != nil {
		return record.Part{}, err
	}
	return record.Whole(plain), nil
}

// eachStored calls f with the message and the record at each of the sorted offsets. Both are valid until f returns.
// eachStored reads each batch only once. It returns false if f returns false or the log cannot be read.
func (l *Leadership) eachStored(offsets []int64, end int64, f func(*stored, *record.Record) bool) (complete bool) {
	parser, batches := l.parser(), partition.BatchIterator{Log: l.log, End: end}
	skip := func(below int64) {
		for len(offsets) > 0 && offsets[0] < below {
			offsets = offsets[1:]
		}
	}
	for more := true; len(offsets) > 0; {
		b, err := batches.Seek(l.ctx, offsets[0])
		if errors.Is(err, partition.ErrOffsetOutOfRange) || (err == nil && b == nil) {
			offsets = offsets[1:]
			continue
		}
		var part record.Part
		if err == nil {
			// Decompress first, because f may block and must not hold one of the few shared decompressors meanwhile.
			part, err = l.partAt(b.Data, offsets[0])
		}
		if err == nil && !b.Control {
			err = record.ForEach(part.Data, record.Limits{}, func(r *record.Record) bool {
				skip(r.Offset)
				if len(offsets) > 0 && offsets[0] == r.Offset {
					m, plain := asStored(&parser, part.Data, r)
					more = f(&m, plain)
				}
				return more && len(offsets) > 0
			})
		}
		if err != nil || !more || l.ctx.Err() != nil {
			return false
		}
		skip(part.Next)
	}
	return true
}

// parser returns a parser for the records of this queue.
func (l *Leadership) parser() message.Parser {
	return message.Parser{Queue: l.routingKey, Partition: l.key.Partition, KeepKafka: l.forwards}
}

// evictIdle empties the cache if it was not used since the previous call. It may wait for a disk read.
func (m *messageCache) evictIdle() {
	if m.idle.Load() < 0 || m.idle.Add(1) < 2 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.idle.Load() >= 2 {
		m.dropLocked(len(m.batches))
		m.idle.Store(-1)
	}
}

// evict empties the cache. It may wait for a disk read.
func (m *messageCache) evict() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dropLocked(len(m.batches))
	m.idle.Store(-1)
}

// Peeked is a message that was read without consuming it.
type Peeked struct {
	Offset  int64
	Message message.Message
}

// PeekLimit is the number of messages, and the total size of their properties and bodies, at which Peek stops.
type PeekLimit struct {
	Messages, Bytes int
	// Cut shortens the body of the last message to fit. It is for a caller that discards a result of this size.
	Cut bool
}

// Peek returns messages of a partition that are not assigned to a consumer, in the order in which they will be
// delivered or forwarded. They have only their exchange, routing key, properties and body. Peek does not affect the
// queue. The result `led` is false if this broker does not lead the partition.
func (s *Leaders) Peek(key meta.PartitionKey, limit PeekLimit) (list []Peeked, led bool, err error) {
	l := s.LeadershipOf(key)
	if l == nil || !l.Active() {
		return nil, false, nil
	}
	var ranges []ledger.Range
	var end int64
	l.AwaitAdmitted(l.ctx)
	l.View(func(state *ledger.Ledger) {
		if end = state.End(); !l.forwards {
			ranges = state.OldestReady(int64(limit.Messages), knownBelow(state))
			return
		}
		state.EachDelayed(func(offset, _ int64) bool {
			ranges = append(ranges, ledger.Range{First: uint64(offset), Last: uint64(offset)})
			return len(ranges) < limit.Messages
		})
	})
	size := 0
	for _, r := range ranges {
		for offset := int64(r.First); offset <= int64(r.Last) && size < limit.Bytes; offset++ {
			m, err := l.messages.read(l, offset, end)
			if errors.Is(err, rpc.ErrNoMessage) { // a transaction marker, or deleted meanwhile
				continue
			}
			if err != nil {
				return nil, true, err
			}

			body := m.message.Body
			if room := max(limit.Bytes-size-len(m.message.Properties), 0); limit.Cut && len(body) > room {
				body = body[:room]
			}

			// Copy the message, because a small one would keep its whole batch in memory.
			own := message.Message{
				Exchange: m.message.Exchange, RoutingKey: m.message.RoutingKey,
				Properties: slices.Clone(m.message.Properties), Body: slices.Clone(body),
			}
			size += own.Size()
			list = append(list, Peeked{offset, own})
		}
	}
	return list, true, nil
}
