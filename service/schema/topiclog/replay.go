package topiclog

import (
	"bytes"
	"fmt"
	"iter"
	"math"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/store"
)

const (
	// MaxBatchBytes limits the records of one change, and is the max.message.bytes of the topic.
	MaxBatchBytes = 8 << 20
	// maxReplayBytes limits the state of a topic that another program has written.
	maxReplayBytes = store.MaxBytes + 32<<20
	// These limit the records that are decoded together, because a compressed page can have any number.
	maxPending      = 4096
	maxPendingBytes = 2 << 20
)

var replayLimits = record.Limits{MaxRecordBytes: MaxBatchBytes, MaxDecompressedBytes: 64 << 20}

var errTooLarge = fmt.Errorf("the topic has more than the limit of %d MiB of schemas", store.MaxBytes>>20)

// replay builds a State from pages.
type replay struct {
	lineage lineage
	state   *store.State
	next    int64 // the offset of the next record
	// cleaned is the lowest offset up to which the log was compacted when a page was read. The state has no value that
	// a tombstone below this offset deletes.
	cleaned int64

	pending      []store.Entry // read, but not applied yet; empty between pages
	pendingBytes int
}

func newReplay(l lineage) replay {
	return replay{lineage: l, state: new(store.State), cleaned: math.MaxInt64}
}

// apply continues with a page. If compaction may have removed a tombstone that the state needs, it starts again from
// the beginning instead (rule G5).
func (r *replay) apply(p page) error {
	if p.cleanedAfter > max(r.next, r.cleaned) {
		*r = newReplay(r.lineage)
		return nil
	}
	r.cleaned = min(r.cleaned, p.cleanedBefore)
	if len(p.batches) > 0 {
		r.state = r.state.Fork() // The previous one may be published.
	}
	err := r.readBatches(p.batches)
	r.flush()
	if r.tooLarge() {
		return errTooLarge
	}
	if err == nil {
		r.next = p.next
	}
	return err
}

// ReadCopy returns the state of a copy of the log, such as a backup.
func ReadCopy(batches iter.Seq2[record.Batch, error]) (*store.State, error) {
	r := newReplay(lineage{})
	for batch, err := range batches {
		if err == nil {
			err = r.readBatches(batch)
		}
		if err != nil {
			return nil, err
		}
		if r.tooLarge() {
			return nil, errTooLarge
		}
	}
	r.flush()
	return r.state, nil
}

func (r *replay) tooLarge() bool { return r.state.Bytes > maxReplayBytes }

func (r *replay) readBatches(rest []byte) error {
	for len(rest) > 0 && !r.tooLarge() {
		batch, err := record.Check(rest)
		if err != nil {
			return fmt.Errorf("offset %d: %w", r.next, err)
		}
		rest = rest[len(batch):]
		if !batch.Control() && record.ForEach(batch, replayLimits, r.readRecord) != nil {
			r.state.Unreadable += max(batch.NextOffset()-max(r.next, batch.BaseOffset()), 1)
		}
	}
	return nil
}

func (r *replay) readRecord(rec *record.Record) (more bool) {
	if rec.Offset < r.next {
		return true
	}
	copied := store.Record{Key: bytes.Clone(rec.Key), Value: bytes.Clone(rec.Value)}
	r.pending = append(r.pending, store.Entry{Record: copied, Offset: rec.Offset, Timestamp: rec.Timestamp})
	r.pendingBytes += len(rec.Key) + len(rec.Value)
	r.next = rec.Offset + 1
	if r.pendingBytes >= maxPendingBytes || len(r.pending) == maxPending {
		r.flush()
	}
	return !r.tooLarge()
}

func (r *replay) flush() {
	r.state.Apply(r.pending...)
	r.pending, r.pendingBytes = nil, 0
}
