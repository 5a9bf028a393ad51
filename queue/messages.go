package queue

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/message"
)

// messages reads a queue's messages from the log. It keeps the batches that were read last, because consumers take turns with the messages
// of one batch.
type messages struct {
	mu      iolock.Mutex // held while the disk reads
	batches []*batch     // the one that was used last stands last
	parser  message.Parser
	ahead   ahead
	idle    atomic.Int32 // how often tidy was called since a batch was used; -1: none is kept
}

// keptBatches bounds the batches that are kept. A batch is 1 MiB at most, unless a single message is larger.
const keptBatches = 4

// batch is a batch of the log with its messages. It is immutable.
type batch struct {
	base, next int64 // it holds the offsets from base to next-1
	stored     []stored
	data       record.Batch // uncompressed
}

type stored struct {
	offset  int64
	time    int64 // when the leader appended it, in ms since 1970
	message message.Message
	key     []byte  // of the record
	origin  *origin // nil: the record is no copy
}

// errNoMessage: no message stands at the offset. It is a marker of a transaction, or was deleted.
var errNoMessage = errors.New("queue: no message at this offset")

// read returns the message at a committed offset. It aliases the batch, which never changes. end is behind the last offset that is known
// to be committed.
func (m *messages) read(l *lead, offset, end int64) (stored, error) {
	if kept, ok := m.ahead.find(offset); ok {
		return kept, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	b, err := m.find(l, offset, end)
	if err != nil {
		return stored{}, err
	}
	i, ok := slices.BinarySearchFunc(b.stored, offset, func(s stored, offset int64) int { return int(s.offset - offset) })
	if !ok {
		return stored{}, errNoMessage
	}
	return b.stored[i], nil
}

// batch returns the batch that has an offset.
func (m *messages) batch(l *lead, offset, end int64) (*batch, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.find(l, offset, end)
}

func (m *messages) find(l *lead, offset, end int64) (*batch, error) {
	m.idle.Store(0)
	for i, b := range m.batches {
		if b.base <= offset && offset < b.next {
			if last := len(m.batches) - 1; i < last {
				copy(m.batches[i:], m.batches[i+1:])
				m.batches[last] = b
			}
			return b, nil
		}
	}
	data, err := l.readBatch(offset, end, nil)
	if err != nil {
		return nil, err
	}
	b := &batch{base: min(offset, data.BaseOffset()), next: data.NextOffset(), data: data}
	if !data.Control() {
		b.stored = make([]stored, 0, data.Count())
		err = record.ForEach(data, record.Limits{}, func(r *record.Record) bool { // not compressed: the records alias data
			s, _ := asStored(&m.parser, data, r)
			b.stored = append(b.stored, s)
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	if len(m.batches) == keptBatches {
		copy(m.batches, m.batches[1:])
		m.batches = m.batches[:keptBatches-1]
	}
	m.batches = append(m.batches, b)
	return b, nil
}

// readBatch reads the batch that has an offset, and uncompresses it. The result may use buf.
func (l *lead) readBatch(offset, end int64, buf []byte) (record.Batch, error) {
	data, err := l.log.ReadBatch(offset, end, buf)
	if errors.Is(err, partition.ErrOffsetOutOfRange) {
		return nil, errNoMessage
	}
	if err == nil && data.Codec() != record.CodecNone {
		return record.Rewrite(data, record.CodecNone, 0, record.Limits{})
	}
	return data, err
}

// eachStored calls f with the messages at offsets, which are sorted, and with their records. Both are good until f returns. It reads each batch
// once. It returns false if f has, or if the log cannot be read.
func (l *lead) eachStored(offsets []int64, end int64, f func(*stored, *record.Record) bool) (complete bool) {
	parser := l.parser()
	var buf []byte
	skip := func(below int64) {
		for len(offsets) > 0 && offsets[0] < below {
			offsets = offsets[1:]
		}
	}
	for more := true; len(offsets) > 0; {
		data, err := l.readBatch(offsets[0], end, buf)
		if errors.Is(err, errNoMessage) {
			offsets = offsets[1:]
			continue
		}
		if err == nil && !data.Control() {
			buf = data
			err = record.ForEach(data, record.Limits{}, func(r *record.Record) bool {
				skip(r.Offset)
				if len(offsets) > 0 && offsets[0] == r.Offset {
					m, plain := asStored(&parser, data, r)
					more = f(&m, plain)
				}
				return more && len(offsets) > 0
			})
		}
		if err != nil || !more || l.ctx.Err() != nil {
			return false
		}
		skip(data.NextOffset())
	}
	return true
}

// parser returns a parser for the records of this queue.
func (l *lead) parser() message.Parser {
	return message.Parser{Queue: l.queue, Partition: l.key.Partition, KeepKafka: l.forwards}
}

// tidy lets the batches go if none was used since the call before: an idle queue keeps none. It may wait for the disk.
func (m *messages) tidy() {
	if m.idle.Load() < 0 || m.idle.Add(1) < 2 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.idle.Load() >= 2 {
		m.batches = nil
		m.idle.Store(-1)
	}
}
