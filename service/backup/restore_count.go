package backup

import (
	"context"
	"math"
	"sort"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote"
)

// This file tells the operator how many records the restore of a topic brings back, and which backup has the records
// that were deleted earlier. A topic that was emptied by mistake is still in all later backups.

// parallelSpans limits the partitions whose pieces are in memory together.
const parallelSpans = 4

// noteRecords counts the records of the topic t. The argument older has the manifests before the plan's, newest first.
func (pl *planner) noteRecords(ctx context.Context, p *restorePlan, t *meta.Topic, older []remote.Object) {
	if t.HasLedger() {
		return // the offsets of a queue do not tell which messages it still has
	}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()

	// The count is only advice. A failing store or a lost object is reported by the later checks, or by the download.
	spans, err := pl.readSpans(ctx, p.table, t)
	if err != nil {
		p.note("The records in the backup could not be counted. If %q was emptied before this backup, use --at.",
			t.Name)
		return
	}
	var records int64
	var mostDeleted int32
	for i, span := range spans {
		records += span.Len()
		if span.Start > spans[mostDeleted].Start {
			mostDeleted = int32(i)
		}
	}
	if records == 0 {
		p.note("Warning: the backup has no records of %q.", t.Name)
	} else {
		p.note("The backup has up to %s of %q.", humanize.Plural(records, "record"), t.Name)
	}

	// One partition stands for the topic, so that the search reads little.
	start := spans[mostDeleted].Start
	if start == 0 {
		return
	}
	m, err := pl.findDeleted(ctx, older, meta.PartitionKey{Topic: t.ID, Partition: mostDeleted}, start)
	if m != nil {
		p.note("Older records were deleted before this backup. To restore the last of them, name backup %s.", m.ID)
	} else if err != nil {
		p.note("Older records were deleted before this backup. To restore them, choose an earlier backup with --at.")
	}
}

// readSpans returns the offsets of each partition of t.
func (pl *planner) readSpans(ctx context.Context, logs table, t *meta.Topic) ([]partition.Span, error) {
	spans := make([]partition.Span, len(t.Partitions))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelSpans)
	for i := range spans {
		reads.Go(func() (err error) {
			spans[i], err = pl.readSpan(ctx, logs[meta.PartitionKey{Topic: t.ID, Partition: int32(i)}])
			return err
		})
	}
	return spans, reads.Wait()
}

// readSpan reads the checkpoint and the last pieces of a log, which may be nil. It misses only a deletion that is
// followed by more than a full piece of records, and that has not reached the checkpoint.
func (pl *planner) readSpan(ctx context.Context, e *entry) (span partition.Span, _ error) {
	if e == nil {
		return span, nil
	}
	if e.Base > 0 {
		tieredFrom := int64(math.MaxInt64)
		if len(e.Tiered) > 0 {
			tieredFrom = e.Tiered[0].From
		}
		content, err := e.Checkpoint.read(ctx, pl.env.throttled)
		if err != nil {
			return span, err
		}
		if err := span.AddCheckpoint(content, tieredFrom); err != nil {
			return span, err
		}
	}

	var readBytes int64
	for i := len(e.Pieces) - 1; i >= 0 && readBytes < pieceBytes; i-- {
		content, err := e.Pieces[i].read(ctx, pl.env.throttled)
		if err != nil {
			return span, err
		}
		if err := span.AddFrames(e.Pieces[i].First, content, e.Mark); err != nil {
			return span, err
		}
		readBytes += e.Pieces[i].Size
	}
	return span, nil
}

// findDeleted returns the newest of some backups that has records of a partition below the offset start, or nil. The
// error says why some backups could not be searched.
func (pl *planner) findDeleted(
	ctx context.Context, older []remote.Object, key meta.PartitionKey, start int64,
) (found *manifest, failure error) {
	// The start of a log only grows, so the backups that begin below an offset follow each other.
	sort.Search(len(older), func(i int) bool {
		m, span, err := pl.spanIn(ctx, older[i], key)
		if err != nil {
			failure = err
			return false
		}
		if span.Start < start && span.Len() > 0 {
			found = m // after a match, the search continues only among newer backups
		}
		return span.Start < start
	})
	return found, failure
}

// spanIn returns a manifest, and the offsets of a partition in its backup.
func (pl *planner) spanIn(
	ctx context.Context, o remote.Object, key meta.PartitionKey,
) (_ *manifest, span partition.Span, _ error) {
	m, err := pl.env.catalog.readManifest(ctx, o)
	if err != nil {
		return nil, span, err
	}
	if m.err != nil {
		return nil, span, m.err
	}
	logs, err := m.readTable(ctx, pl.env.store)
	if err != nil {
		return nil, span, err
	}
	span, err = pl.readSpan(ctx, logs[key])
	return m, span, err
}
