package leader

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/router"
	"github.com/balsa-broker/balsa/queue/rpc"
)

// serveStream answers at once when there are messages, or after watchTime.
func (s *Leaders) serveStream(ctx context.Context, _ int32, question []byte) ([]byte, error) {
	key, rest, err := rpc.ReadKey(question)
	if err != nil {
		return nil, err
	}
	r := fields.Reader{Rest: rest}
	where, at := r.Byte(), r.Varint()
	if r.Bad {
		return nil, clusterwire.ErrMalformed
	}
	p, ok := s.Node.Partition(key.Topic, key.Partition)
	if !ok {
		return nil, rpc.ErrNotLeader
	}
	if where == rpc.OnlyLength {
		if _, leads := p.Leading(); !leads {
			return nil, rpc.ErrNotLeader
		}
		return binary.AppendUvarint(nil, uint64(max(p.LastStableOffset()-p.LogStart(), 0))), nil
	}
	offset, err := ResolveStart(ctx, p, where, at)
	if err != nil {
		return nil, err
	}
	if where == rpc.FromNext {
		return binary.AppendUvarint(nil, uint64(offset)), nil
	}
	t := s.Node.Image().TopicsByID[key.Topic]
	if t == nil {
		return nil, rpc.ErrDeleted
	}
	reader := streamReader{
		batches: partition.BatchIterator{Log: p, ReadCommitted: true},
		parser:  message.Parser{Queue: t.Name, Partition: key.Partition}, next: offset,
	}
	if len(r.Rest) > 0 {
		arguments, _, err := fieldtable.Read(r.Rest)
		if err != nil {
			return nil, clusterwire.ErrMalformed
		}
		f, err := router.CompileFilter(arguments) // the gateway has checked its cost
		if err != nil {
			return nil, err
		}
		reader.filter = router.Matcher(f)
	}
	epoch, _ := p.Leading()
	reader.partial = s.partialBatches.take(streamPosition{key, epoch, offset})
	timer := time.NewTimer(rpc.PollTime)
	defer timer.Stop()
	for {
		changed := p.Changed()
		if _, leads := p.Leading(); !leads {
			return nil, rpc.ErrNotLeader
		}
		reader.due = time.Now().Add(rpc.PollTime)
		if err := reader.read(ctx); err != nil {
			return nil, err
		}
		if len(reader.out) > 0 || reader.skipped >= skippedBytes || reader.filteredEnough(ctx) {
			break
		}
		select {
		case <-changed:
			continue
		case <-timer.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		break
	}
	s.volumes.delivered(key.Topic, len(reader.out))
	if reader.partial != nil {
		s.partialBatches.keep(streamPosition{key, epoch, reader.next}, reader.partial)
	}
	return append(binary.AppendUvarint(nil, uint64(reader.next)), reader.out...), nil
}

// ResolveStart finds the offset from which a reader begins.
func ResolveStart(ctx context.Context, p *partition.Partition, where byte, at int64) (int64, error) {
	switch where {
	case rpc.FromOffset:
		return max(at, p.LogStart()), nil
	case rpc.FromFirst:
		return p.LogStart(), nil
	case rpc.FromNext:
		return p.LastStableOffset(), p.VerifyLeader(ctx)
	case rpc.FromLast:
		end := p.LastStableOffset()
		b, err := p.ReadBatch(max(end-1, p.LogStart()), end, nil)
		if errors.Is(err, partition.ErrOffsetOutOfRange) { // there is none
			return end, nil
		}
		if err != nil {
			return 0, err
		}
		return max(b.BaseOffset(), p.LogStart()), nil
	case rpc.FromTime:
		offset, _, _, err := p.OffsetForTime(ctx, at)
		if offset < 0 {
			offset = p.LastStableOffset()
		}
		return offset, err
	}
	return 0, clusterwire.ErrMalformed
}

// streamReader reads messages from a log, without those of aborted transactions.
type streamReader struct {
	batches partition.BatchIterator
	parser  message.Parser
	next    int64
	out     []byte
	partial record.Batch // it has the offset next; nil: that is to be read

	filter  *router.Filter // nil: everything comes through
	due     time.Time      // when the filter stops, so that the answer arrives before the gateway gives up; zero: never
	skipped int            // bytes of batches without a message that did
}

// skippedBytes is how much is read for one answer if a filter lets nothing through. The next question goes on behind it.
const skippedBytes = 64 << 20

func (r *streamReader) read(ctx context.Context) error {
	it := &r.batches
	it.End = it.Log.LastStableOffset()
	if r.partial != nil {
		it.Resume(r.partial)
		r.partial = nil
	}
	for r.next < it.End && len(r.out) < answerBytes && r.skipped < skippedBytes {
		b, err := it.Seek(ctx, r.next)
		switch {
		case errors.Is(err, partition.ErrOffsetOutOfRange):
			r.next = max(r.next, it.Log.LogStart()) // retention has deleted the offset
			continue
		case err != nil:
			return err
		case b == nil:
			r.next = it.End
			return nil
		}
		if r.filter != nil {
			r.skipped += b.Size
		}
		if !b.Control && !b.Aborted {
			err = record.ForEach(b.Data, record.Limits{}, func(rec *record.Record) bool {
				if rec.Offset < r.next {
					return true
				}
				r.next = rec.Offset + 1
				m := r.parser.Parse(rec)
				if r.filter != nil && !r.filter.Match(&m) {
					return !r.filteredEnough(ctx)
				}
				m.Properties = message.AddInt64(m.Properties, "x-stream-offset", rec.Offset)
				r.out = rpc.AppendDelivery(r.out, 0, &ledger.Delivery{Number: uint64(rec.Offset), Count: 1}, &m)
				return len(r.out) < answerBytes
			})
			if err != nil {
				return err
			}
			if len(r.out) >= answerBytes || r.filteredEnough(ctx) {
				if r.next <= b.Last {
					r.partial = b.Data
				}
				return nil
			}
		}
		r.next = max(r.next, b.Last+1)
	}
	return nil
}

// filteredEnough reports whether a filter has worked on this answer for so long that the answer is due, or nobody waits for it.
func (r *streamReader) filteredEnough(ctx context.Context) bool {
	return r.filter != nil && (ctx.Err() != nil || (!r.due.IsZero() && time.Now().After(r.due)))
}

// partialBatches keeps batches of streams of which an answer has taken only a part. A batch may have sixteen answers' worth of messages, and
// the next question would read all of it again. Its methods may be called concurrently.
type partialBatches struct {
	mu      sync.Mutex // guards the following
	batches map[streamPosition]partialBatch
	bytes   int
}

// streamPosition is where a reader goes on. Another leader may have other records there, after a recovery.
type streamPosition struct {
	key    meta.PartitionKey
	epoch  int32
	offset int64
}

type partialBatch struct {
	batch  record.Batch
	expiry *time.Timer
}

const (
	// partialBytes bounds the batches that a broker keeps. Further readers read theirs again.
	partialBytes = 32 << 20
	// partialTime is how long a batch waits for the next question.
	partialTime = 2 * time.Second
)

// keep takes a batch over.
func (x *partialBatches) keep(at streamPosition, b record.Batch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, there := x.batches[at]; there || x.bytes+cap(b) > partialBytes {
		return
	}
	if x.batches == nil {
		x.batches = map[streamPosition]partialBatch{}
	}
	x.bytes += cap(b)
	x.batches[at] = partialBatch{b, time.AfterFunc(partialTime, func() { x.take(at) })}
}

// take gives a batch to the caller; nil: there is none.
func (x *partialBatches) take(at streamPosition) record.Batch {
	x.mu.Lock()
	defer x.mu.Unlock()
	b, there := x.batches[at]
	if there {
		b.expiry.Stop()
		x.bytes -= cap(b.batch)
		delete(x.batches, at)
	}
	return b.batch
}
