package fetcher

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

const (
	// A stream is left out of requests while more than this waits to be stored.
	maxQueuedBytes  = maxFetchBytes
	maxQueuedChunks = 64
	// minNotePause limits how often the log of a compacted partition records that it is complete.
	minNotePause = 10 * time.Second
	// starvedAfter is how long the source may return nothing below its high watermark before that is reported.
	starvedAfter = 15 * time.Second
)

// stream copies one partition, until this broker's leadership ends or a write fails. Unless it has ended, it is either
// in a lane or among its source's unplaced streams.
type stream struct {
	// Never changed.
	part      *part
	source    *source
	copier    *partition.Copier // only the goroutine that runs write uses it, except for Leads
	ctx       context.Context
	cancel    context.CancelFunc
	topic     string
	sourceID  [16]byte
	partition int32
	isQueue   bool // the partition has a ledger, which decides what is deleted

	// The following fields are guarded by Fetcher.mu.
	lane        *lane
	fetchID     [16]byte // the topic's ID in the source's metadata
	leaderEpoch int32    // the epoch of the source's leader, which that leader compares with its own in each request
	checked     bool     // that leader's log continues the copy (rule M4), or compare is set
	outOfRange  bool     // the source has rejected the offset, so its bounds must be read
	pause       retry.Backoff
	retryAt     time.Time
	lastRecords time.Time
	emptySince  time.Time // since when the source has returned nothing below its high watermark, or zero
	starved     bool      // that has lasted for starvedAfter

	// The log as it will be when the queue has been stored.
	start, end int64
	epoch      int32     // the source's leader epoch of the last batch, or -1
	last       batchID   // the last batch; zero if it has not been read
	complete   time.Time // see partition.MirrorStatus.Complete
	incomplete bool

	// offset is the offset to fetch. It is above end if the source's log begins there, and below end while the last
	// batch is fetched again to be compared.
	offset int64

	queue        []chunk // fetched, and not yet submitted
	queuedChunks int     // fetched, and not yet stored
	queuedBytes  int64
}

// startStream begins to copy a partition at the end of its log.
func (s *source) startStream(pt *part) {
	copier, status, err := pt.local.Mirror().NewCopier(pt.link.Generation)
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	if err != nil {
		pt.writeFailed(err)
		return
	}
	st := &stream{
		part: pt, source: s, copier: copier, pause: retry.Backoff{Min: minLookupPause, Max: maxLookupPause},
		topic: s.mirror.sourceName(pt.topic), sourceID: pt.topic.Mirror.SourceID, partition: pt.key.Partition,
		start: status.Start, end: status.End, offset: status.End, epoch: status.SourceEpoch,
		complete: status.Complete, incomplete: status.IncompleteFrom >= 0, lastRecords: time.Now(),
		isQueue: pt.topic.HasLedger(),
	}
	if st.isQueue {
		pt.gaps = pt.gaps.covering(status.Lost)
	}
	st.ctx, st.cancel = context.WithCancel(s.ctx)
	pt.stream = st
	s.unplaced[st] = struct{}{}
	s.changed.raise()
}

// The other methods of this file require Fetcher.mu.

func (st *stream) ended() bool { return st.part.stream != st }

// ready reports whether the stream has room for another response.
func (st *stream) ready() bool {
	return st.queuedBytes <= maxQueuedBytes && st.queuedChunks < maxQueuedChunks
}

func (st *stream) position() position { return position{st.offset, st.leaderEpoch} }

// moveTo takes the stream out of its lane, and adds it to l unless that is nil.
func (st *stream) moveTo(l *lane) {
	if st.lane == l {
		return
	}
	if st.lane != nil {
		delete(st.lane.streams, st)
	}
	st.lane = l
	if l != nil {
		l.streams[st] = struct{}{}
		l.changed.raise()
	}
}

// retry makes the source look up the stream's leader again after a pause. The argument lasting says that the problem
// will probably not pass by itself.
func (st *stream) retry(problem string, lasting bool) {
	if st.ended() || st.source.ctx.Err() != nil {
		return // the stream has ended, or its request was interrupted because it is about to
	}
	pt := st.part
	if lasting && !pt.stopped {
		pt.log.Warn("A mirrored partition cannot be copied", "reason", problem)
	}
	pt.problem, pt.stopped, pt.current = problem, lasting, false
	st.retryAt = time.Now().Add(st.pause.Next())
	st.moveTo(nil)
	st.source.unplaced[st] = struct{}{}
	st.source.changed.raise()
}

// retryAfter is retry for an error code of the source.
func (st *stream) retryAfter(code int16) {
	if code == kerr.TopicAuthorizationFailed.Code {
		st.retry("the mirror's user needs READ and DESCRIBE on the source's topic", true)
		return
	}
	st.retry("the source has answered "+kerr.ErrorForCode(code).Error(), false)
}

// diverged stops the partition for good, because the source's log does not continue the copy. The reason goes into the
// partition's log: once the source has written further records, a later leader might not notice the difference.
func (st *stream) diverged(reason string) {
	pt := st.part
	pt.log.Error("A mirrored partition has stopped, and keeps its records", "reason", reason)
	pt.problem, pt.stopped, pt.current = reason, true, false
	st.moveTo(nil)
	st.enqueue(chunk{stop: reason})
}

// accept processes the source's answer to a request that was sent at the given time. buf holds the answer's batches.
func (st *stream) accept(a *answer, buf *buffer, sent time.Time) {
	switch a.code {
	case 0:
	case kerr.OffsetOutOfRange.Code:
		st.outOfRange = true
		st.retry(fmt.Sprintf("the source does not have offset %d", st.offset), false)
		return
	default:
		st.retryAfter(a.code)
		return
	}
	if st.isQueue && len(a.batches) == 1 && isWithheld(a.batches[0]) { // as if the purged messages were deleted
		st.offset, a.batches = max(st.end, a.batches[0].NextOffset()), nil
	}
	if st.offset < st.end && !st.compare(a) {
		return
	}
	if st.wouldDiscardRetained(a) {
		st.retry(fmt.Sprintf("the source has deleted offsets %d to %d before they were copied, and skipping them "+
			"would delete the older records that this cluster retains. To skip them, end the topic's hold, or remove "+
			"the settings of retention from %s", st.end, st.offset-1, config.MirrorPropertiesExclude), true)
		return
	}
	c, overlap := st.continuation(a)
	st.noteStarvation(a, len(c.batches) > 0, sent)
	pt, atEnd := st.part, st.end >= a.end
	pt.sourceEnd = a.end
	if len(c.batches) > 0 {
		st.lastRecords, c.buffer = sent, buf
		buf.refs.Add(1)
	}
	switch {
	case !c.empty():
		if atEnd {
			c.caughtUp = sent
		}
		st.enqueue(c)
	case atEnd && st.queuedChunks == 0 && overlap == nil:
		pt.caughtUp = sent
	}
	switch {
	case overlap != nil:
		st.diverged(fmt.Sprintf("the source's batch with offsets %d to %d begins inside the copy, which ends before %d",
			overlap.BaseOffset(), overlap.LastOffset(), st.end))
	case errors.Is(a.invalid, record.ErrMagic):
		st.retry(fmt.Sprintf("the source's records at offset %d have a format from before Kafka 0.11, so a reset "+
			"does not help: delete them in the source, or copy the topic with MirrorMaker 2", st.offset), true)
	case a.invalid != nil:
		st.retry(fmt.Sprintf("the source's batch at offset %d is damaged: %v", st.offset, a.invalid), true)
	case st.starved && !a.hadRoom: // the answer proves nothing, so the report stays
		st.chooseLane(false, false)
	case st.starved && pt.local.Config().CleanupCompact:
		st.retry(fmt.Sprintf("the source returns no records for offsets %d to %d. If compaction has removed them, "+
			"the copy continues as soon as a record is written to this partition", st.offset, a.end-1), true)
	default:
		pt.problem, pt.stopped, pt.current = "", false, true
		st.pause.Reset()
		if st.starved {
			pt.problem = fmt.Sprintf("the source returns no records for offsets %d to %d", st.offset, a.end-1)
		}
		st.chooseLane(atEnd, len(c.batches) > 0)
	}
}

// retains reports whether the copy keeps its records below the given log start of the source.
func (st *stream) retains(start int64) bool {
	return !st.isQueue && (st.source.mirror.OwnRetention || st.part.topic.KeepsBelow(st.partition, start))
}

// wouldDiscardRetained reports whether rule M5 would delete records that the copy retains.
func (st *stream) wouldDiscardRetained(a *answer) bool {
	lost := st.offset > st.end && (len(a.batches) == 0 || a.batches[0].BaseOffset() > st.end)
	return st.retains(st.offset) && lost && st.end > max(st.start, st.part.local.LogStart())
}

// noteStarvation tracks a source that returns nothing below its high watermark. The offsets are not skipped, because
// a source that cannot read its tiered storage gives the same answer as one that has compacted the end of its log.
func (st *stream) noteStarvation(a *answer, advanced bool, sent time.Time) {
	switch {
	case advanced || st.offset >= a.end:
		st.emptySince, st.starved = time.Time{}, false
	case !a.hadRoom:
	case st.emptySince.IsZero():
		st.emptySince = sent
	default:
		st.starved = sent.Sub(st.emptySince) >= starvedAfter
	}
}

func (st *stream) chooseLane(atEnd, hadRecords bool) {
	b := st.lane.broker
	switch {
	case !atEnd && !st.lane.isBulk():
		st.moveTo(b.leastBusy())
	case atEnd && (hadRecords || st.lane.isBulk()):
		st.moveTo(b.live)
	}
}

// continuation returns what the answer adds to the log, and advances the stream past it. The result overlap is a batch
// that begins inside the log and ends beyond it, or nil.
func (st *stream) continuation(a *answer) (c chunk, overlap record.Batch) {
	batches := a.batches
	for len(batches) > 0 && batches[0].NextOffset() <= st.end {
		batches = batches[1:]
	}
	if len(batches) > 0 && batches[0].BaseOffset() < st.end {
		return c, batches[0]
	}
	hadRecords := st.end > st.start
	// The source's log begins above the end of the copy. It may begin inside a batch, which is copied whole.
	if st.offset > st.end && (len(batches) > 0 || (a.end <= st.offset && a.invalid == nil)) {
		c.skipTo = st.offset
		if len(batches) > 0 {
			c.skipTo = min(c.skipTo, batches[0].BaseOffset())
		}
		// A first copy begins at the source's log start, and loses nothing by that.
		c.lost = (st.end > 0 || st.partition < st.part.topic.Mirror.Synced || st.isQueue) && c.skipTo > st.end
		if c.lost && st.isQueue {
			st.part.gaps = st.part.gaps.with(st.end, c.skipTo)
		}
		if c.lost {
			st.epoch, st.last, hadRecords = -1, batchID{}, false
		}
		st.end = c.skipTo
	}
	compacted := false
	for i, b := range batches {
		if b.BaseOffset() < st.end {
			batches, overlap = batches[:i], b
			break
		}
		compacted = compacted || b.BaseOffset() > st.end || b.Count() <= b.LastOffsetDelta()
		st.end, st.epoch = b.NextOffset(), b.LeaderEpoch()
		c.bytes += int64(len(b))
	}
	if len(batches) > 0 {
		c.batches, st.last = batches, idOf(batches[len(batches)-1])
		st.checkTombstones(&c, compacted, hadRecords)
	}
	st.offset = max(st.offset, st.end)
	if start := min(a.start, st.end); start > st.start && !st.isQueue && !(st.retains(a.start) && hadRecords) {
		c.start, st.start = start, start
	}
	return c, overlap
}

// checkTombstones applies rule M6 to a chunk with batches. The source keeps a tombstone for delete.retention.ms. If the
// copy was complete more recently than that, no record that the source has compacted away can have been the tombstone
// of a record here.
func (st *stream) checkTombstones(c *chunk, compacted, hadRecords bool) {
	cfg, now := st.part.local.Config(), time.Now()
	if !cfg.CleanupCompact || st.incomplete {
		return
	}
	complete := st.part.caughtUp
	if !hadRecords { // there is nothing that a missed tombstone could leave behind
		complete = now
	}
	if complete.Sub(st.complete) > max(cfg.DeleteRetention/8, minNotePause) {
		c.complete, st.complete = complete, complete
	}
	if compacted && now.Sub(complete) > cfg.DeleteRetention && now.Sub(st.complete) > cfg.DeleteRetention {
		c.incomplete, st.incomplete = true, true
	}
}
