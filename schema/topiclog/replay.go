package topiclog

import (
	"fmt"
	"math"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/schema/store"
)

const (
	// MaxBatchBytes limits the records of one change, and is the max.message.bytes of the topic.
	MaxBatchBytes = 8 << 20
	// maxReplayBytes limits the state of a topic that another program has written.
	maxReplayBytes = store.MaxBytes + 32<<20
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
	for rest := p.batches; len(rest) > 0; {
		batch, err := record.Check(rest)
		if err != nil {
			return fmt.Errorf("offset %d: %w", r.next, err)
		}
		rest = rest[len(batch):]
		if batch.Control() {
			continue
		}
		if record.ForEach(batch, replayLimits, r.applyRecord) != nil {
			r.state.Unreadable += max(batch.NextOffset()-max(r.next, batch.BaseOffset()), 1)
		}
		if r.state.Bytes > maxReplayBytes {
			return errTooLarge
		}
	}
	r.next = p.next
	return nil
}

func (r *replay) applyRecord(rec *record.Record) (more bool) {
	if r.state.Bytes > maxReplayBytes {
		return false
	}
	if rec.Offset >= r.next {
		r.state.Apply(rec.Offset, rec.Timestamp, store.Record{Key: rec.Key, Value: rec.Value})
		r.next = rec.Offset + 1
	}
	return true
}
