package queue

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/router"
)

// A gateway reads a stream from the leader of each partition. Reading changes nothing, so the leader keeps nothing about it that it
// could not read again.
//
//	question: topic (16), partition (4), where (1), offset or time (varint ±), then nothing or a table with the arguments that filter
//	answer:   the next offset (varint), messages as in the answer to a deliver call, their number being the offset
const (
	fromOffset = 0 // from this offset, or the first one that is left
	fromFirst  = 1
	fromLast   = 2 // from the last batch
	fromNext   = 3 // what comes from now on. The answer comes at once, and has no messages
	fromTime   = 4 // from the first record with this timestamp in ms, or a later one
	onlyLength = 5 // the answer is the number of offsets that the log retains, and has no messages. It needs meta.TrustLevel
)

// serveStream answers at once when there are messages, or after watchTime.
func (s *Service) serveStream(ctx context.Context, _ int32, question []byte) ([]byte, error) {
	key, rest, err := readKey(question)
	if err != nil {
		return nil, err
	}
	r := fields.Reader{Rest: rest}
	where, at := r.Byte(), r.Varint()
	if r.Bad {
		return nil, clusterwire.ErrMalformed
	}
	p, ok := s.node.Partition(key.Topic, key.Partition)
	if !ok {
		return nil, errNotLeader
	}
	if where == onlyLength {
		if _, leads := p.Leading(); !leads {
			return nil, errNotLeader
		}
		return binary.AppendUvarint(nil, uint64(max(p.LastStableOffset()-p.LogStart(), 0))), nil
	}
	offset, err := resolve(ctx, p, where, at)
	if err != nil {
		return nil, err
	}
	if where == fromNext {
		return binary.AppendUvarint(nil, uint64(offset)), nil
	}
	t := s.node.Image().TopicsByID[key.Topic]
	if t == nil {
		return nil, errDeleted
	}
	reader := streamReader{p: p, parser: message.Parser{Queue: t.Name, Partition: key.Partition}, next: offset}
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
	reader.begun = s.begun.take(streamPlace{key, epoch, offset})
	timer := time.NewTimer(watchTime)
	defer timer.Stop()
	for {
		changed := p.Changed()
		if _, leads := p.Leading(); !leads {
			return nil, errNotLeader
		}
		reader.due = time.Now().Add(watchTime)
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
	if reader.begun != nil {
		s.begun.keep(streamPlace{key, epoch, reader.next}, reader.begun)
	}
	return append(binary.AppendUvarint(nil, uint64(reader.next)), reader.out...), nil
}

// resolve finds the offset from which a reader begins.
func resolve(ctx context.Context, p *partition.Partition, where byte, at int64) (int64, error) {
	switch where {
	case fromOffset:
		return max(at, p.LogStart()), nil
	case fromFirst:
		return p.LogStart(), nil
	case fromNext:
		return p.LastStableOffset(), p.VerifyLeader(ctx)
	case fromLast:
		end := p.LastStableOffset()
		b, err := p.ReadBatch(max(end-1, p.LogStart()), end, nil)
		if errors.Is(err, partition.ErrOffsetOutOfRange) { // there is none
			return end, nil
		}
		if err != nil {
			return 0, err
		}
		return max(b.BaseOffset(), p.LogStart()), nil
	case fromTime:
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
	p      *partition.Partition
	parser message.Parser
	next   int64
	out    []byte
	buf    []byte
	begun  record.Batch // it has the offset next; nil: that is to be read

	filter  *router.Filter // nil: everything comes through
	due     time.Time      // when the filter stops, so that the answer arrives before the gateway gives up; zero: never
	skipped int            // bytes of batches without a message that did
}

// skippedBytes is how much is read for one answer if a filter lets nothing through. The next question goes on behind it.
const skippedBytes = 64 << 20

func (r *streamReader) read(ctx context.Context) error {
	end := r.p.LastStableOffset()
	for r.next < end && len(r.out) < answerBytes && r.skipped < skippedBytes {
		b, err := r.batch(end)
		if errors.Is(err, partition.ErrOffsetOutOfRange) {
			if start := r.p.LogStart(); start > r.next {
				r.next = start // retention was faster
				continue
			}
			r.next = end
			return nil
		}
		if err != nil {
			return err
		}
		r.buf = b
		skipped, err := aborted(r.p, b)
		if err != nil {
			return err
		}
		if r.filter != nil {
			r.skipped += len(b)
		}
		if !b.Control() && !skipped {
			err = record.ForEach(b, record.Limits{}, func(rec *record.Record) bool {
				if rec.Offset < r.next {
					return true
				}
				m := stored{offset: rec.Offset, message: r.parser.Parse(rec)}
				if r.filter != nil && !r.filter.Match(&m.message) {
					r.next = rec.Offset + 1
					return !r.filteredEnough(ctx)
				}
				m.message.Properties = message.AddInt64(m.message.Properties, "x-stream-offset", rec.Offset)
				r.out = appendDelivery(r.out, &assigned{Delivery: ledger.Delivery{Number: uint64(rec.Offset), Count: 1}}, &m)
				r.next = rec.Offset + 1
				return len(r.out) < answerBytes
			})
			if err != nil {
				return err
			}
			if len(r.out) >= answerBytes || r.filteredEnough(ctx) {
				if r.next < b.NextOffset() {
					r.begun = b
				}
				return nil
			}
		}
		r.next = max(r.next, b.NextOffset())
	}
	return nil
}

// filteredEnough reports whether a filter has worked on this answer for so long that the answer is due, or nobody waits for it.
func (r *streamReader) filteredEnough(ctx context.Context) bool {
	return r.filter != nil && (ctx.Err() != nil || (!r.due.IsZero() && time.Now().After(r.due)))
}

// batch returns the batch that has the offset next.
func (r *streamReader) batch(end int64) (record.Batch, error) {
	if b := r.begun; b != nil {
		r.begun = nil
		return b, nil
	}
	return r.p.ReadBatch(r.next, end, r.buf)
}
