package leader

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// serveStream returns the next messages of a stream. If there are none, it waits for up to rpc.PollTime, or with
// rpc.NoWait promises the gateway a wake-up.
func (s *Leaders) serveStream(ctx context.Context, gateway int32, request []byte) ([]byte, error) {
	key, rest, err := rpc.ReadKey(request)
	if err != nil {
		return nil, err
	}
	r := binfields.Reader{Rest: rest}
	where, at := r.Byte(), r.Varint()
	limit := rpc.MinAnswerBytes
	if where&rpc.Sized != 0 {
		limit = s.answerLimit(int(min(r.Uvarint(), rpc.MaxAnswerBytes)))
	}
	if r.Bad {
		return nil, clusterwire.ErrMalformed
	}
	waits := where&rpc.NoWait == 0
	where &^= rpc.NoWait | rpc.Sized

	// A listing asks for the length of every partition, and must not load those that were never written.
	if where == rpc.OnlyLength && s.Node.LeadsUnwritten(key.Topic, key.Partition, -1) {
		return binary.AppendUvarint(nil, 0), nil
	}
	p, ok := s.Node.Partition(key.Topic, key.Partition)
	if !ok {
		return nil, rpc.ErrNotLeader
	}
	if where == rpc.SealIfEmpty {
		if p.SealIfEmpty(rpc.SealTime) {
			return []byte{rpc.Sealed}, nil
		}
		return nil, nil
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
	epoch, _ := p.Leading()
	reader, err := s.openStream(p, streamPosition{key, epoch, offset}, limit, r.Rest)
	if err != nil {
		return nil, err
	}
	timer := time.NewTimer(rpc.PollTime)
	defer timer.Stop()
	reserved := memory.ReadEstimate + int64(limit-rpc.MinAnswerBytes)
	for {
		changed := p.Changed()
		if _, leads := p.Leading(); !leads {
			return nil, rpc.ErrNotLeader
		}
		if err := s.Memory.Answers.Acquire(ctx, reserved); err != nil {
			return nil, err
		}
		reader.due = time.Now().Add(rpc.PollTime)
		err := reader.read(ctx)
		s.Memory.Answers.Release(reserved)
		if err != nil {
			return nil, err
		}
		if len(reader.out) > 0 || reader.skipped >= skippedBytes || reader.filteredEnough(ctx) {
			break
		}
		if !waits {
			s.waker.Want(key, gateway, changed, rpc.WatchTime)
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
	return s.finishStream(reader), nil
}

// openStream returns a reader for one answer. The filter is an encoded table of arguments, or empty.
func (s *Leaders) openStream(
	p *partition.Partition, at streamPosition, limit int, filter []byte,
) (*streamReader, error) {
	t := s.Node.Image().TopicByID(at.key.Topic)
	if t == nil {
		return nil, rpc.ErrDeleted
	}
	reader := &streamReader{
		batches: partition.BatchIterator{Log: p, ReadCommitted: true, NoWait: true},
		parser:  message.Parser{Queue: topology.Name(t), Partition: at.key.Partition}, start: at, next: at.offset,

		partitioned: len(t.Partitions) > 1, limit: limit,
	}

	if len(filter) > 0 {
		arguments, _, err := fieldtable.Read(filter)
		if err != nil {
			return nil, clusterwire.ErrMalformed
		}
		f, err := router.CompileFilter(arguments) // the gateway has already checked that it is not too expensive
		if err != nil {
			return nil, err
		}
		reader.filter = router.Matcher(f)
	}

	reader.partial = s.partialBatches.take(at)
	return reader, nil
}

// finishStream returns a reader's answer, and caches the batch in which the next read begins.
func (s *Leaders) finishStream(r *streamReader) []byte {
	s.CountDelivered(r.start.key, len(r.out))
	if r.partial != nil {
		s.partialBatches.keep(streamPosition{r.start.key, r.start.epoch, r.next}, r.partial)
	}
	return append(binary.AppendUvarint(nil, uint64(r.next)), r.out...)
}

// ResolveStart converts one of the rpc.From constants and its argument to an offset.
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
		if errors.Is(err, partition.ErrOffsetOutOfRange) { // the log is empty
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

// streamReader builds one answer from a log, skipping aborted transactions.
type streamReader struct {
	batches partition.BatchIterator
	parser  message.Parser
	start   streamPosition
	next    int64
	out     []byte
	limit   int          // the size at which no more messages are added to r.out
	partial record.Batch // a batch that was already read and contains the offset r.next, or nil

	partitioned bool // the stream has several partitions
	follower    bool // the log is a follower's; see ReadOwnReplica

	filter  *router.Filter // nil if all messages pass
	due     time.Time      // when filtering stops, so that the answer arrives before the gateway times out
	skipped int            // the bytes that the filter has examined
}

// skippedBytes bounds the bytes that a filter examines for one answer. The next request continues from there.
const skippedBytes = 64 << 20

func (r *streamReader) read(ctx context.Context) error {
	it := &r.batches
	it.End = it.Log.LastStableOffset()
	if r.partial != nil {
		it.Resume(r.partial)
		r.partial = nil
	}
	for r.next < it.End && len(r.out) < r.limit && r.skipped < skippedBytes {
		b, err := it.Seek(ctx, r.next)
		switch {
		case r.follower && (err != nil || b == nil || b.First > r.next || b.Data.Transactional()):
			return nil //nolint:nilerr // the leader continues from here
		case errors.Is(err, partition.ErrOffsetOutOfRange):
			r.next = max(r.next, it.Log.LogStart()) // retention has deleted the offset
			continue
		case errors.Is(err, partition.ErrDownloading), errors.Is(err, partition.ErrRemote) && len(r.out) > 0:
			return nil // the end of the download counts as a change of the partition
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
				r.parser.AddStreamHeaders(&m, rec, r.partitioned)
				r.out = reserve(r.out, &m, int(min(it.End-rec.Offset, deliverAtOnce)), r.limit-len(r.out))
				r.out = rpc.AppendDelivery(r.out, 0, &ledger.Delivery{Number: uint64(rec.Offset), Count: 1}, &m)
				return len(r.out) < r.limit
			})
			if err != nil {
				return err
			}
			if len(r.out) >= r.limit || r.filteredEnough(ctx) {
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

// filteredEnough reports whether filtering must stop, because the answer is due or the request was cancelled.
func (r *streamReader) filteredEnough(ctx context.Context) bool {
	return r.filter != nil && (ctx.Err() != nil || (!r.due.IsZero() && time.Now().After(r.due)))
}

// partialBatches caches stream batches that did not fit completely into an answer. One batch can fill many answers,
// and each request would otherwise read the whole batch again. Its methods may be called concurrently.
type partialBatches struct {
	memory *memory.Pool // a batch that does not fit is read again by the next request

	mu      sync.Mutex // guards the fields below
	batches map[streamPosition]partialBatch
}

// streamPosition is the position at which a reader continues. It includes the leader epoch, because after a recovery
// another leader may have different records at the same offset.
type streamPosition struct {
	key    meta.PartitionKey
	epoch  int32
	offset int64
}

type partialBatch struct {
	batch  record.Batch
	expiry *time.Timer
}

// partialTime is how long a batch is cached for the next request.
const partialTime = 2 * time.Second

// keep caches a batch and takes ownership of it.
func (x *partialBatches) keep(at streamPosition, b record.Batch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, there := x.batches[at]; there || !x.memory.TryAcquire(int64(cap(b))) {
		return
	}
	if x.batches == nil {
		x.batches = map[streamPosition]partialBatch{}
	}
	x.batches[at] = partialBatch{b, time.AfterFunc(partialTime, func() { x.take(at) })}
}

// take removes a batch from the cache and returns it, or nil.
func (x *partialBatches) take(at streamPosition) record.Batch {
	x.mu.Lock()
	defer x.mu.Unlock()
	b, there := x.batches[at]
	if there {
		b.expiry.Stop()
		x.memory.Release(int64(cap(b.batch)))
		delete(x.batches, at)
	}
	return b.batch
}
