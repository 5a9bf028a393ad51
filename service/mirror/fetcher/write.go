package fetcher

import (
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// chunk is what one response adds to one partition.
type chunk struct {
	skipTo     int64     // the source has deleted the offsets below it; 0: none
	lost       bool      // these offsets should have been copied (rule M5)
	complete   time.Time // a time of completeness for the log, or zero
	incomplete bool      // a tombstone may have been missed (rule M6)
	batches    []record.Batch
	bytes      int64
	buffer     *buffer // holds the batches; nil if there are none
	start      int64   // the source's log start, if it has moved
	stop       string  // why the partition stops for good, or empty
	// caughtUp is the time of the request if the chunk reaches the source's end, and otherwise zero.
	caughtUp time.Time
}

func (c *chunk) empty() bool { return len(c.batches) == 0 && c.skipTo == 0 && c.start == 0 }

func releaseChunks(chunks []chunk) {
	for i := range chunks {
		if b := chunks[i].buffer; b != nil {
			b.release()
		}
	}
}

// enqueue has a chunk stored in the background, so that a slow partition does not delay the others of its lane.
// Fetcher.mu must be held.
func (st *stream) enqueue(c chunk) {
	st.queue = append(st.queue, c)
	st.queuedChunks++
	st.queuedBytes += c.bytes
	if !st.part.writing {
		st.part.writing = true
		st.source.f.wg.Go(st.write)
	}
}

// write stores the queued chunks until there are none.
func (st *stream) write() {
	f, pt := st.source.f, st.part
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(st.queue) > 0 {
		chunks := st.queue
		st.queue = nil
		f.mu.Unlock()
		for i := range chunks {
			st.submit(&chunks[i])
		}
		err := st.copier.Wait(st.ctx)
		releaseChunks(chunks)
		f.mu.Lock()
		switch {
		case err == nil:
			st.stored(chunks)
		case st.ctx.Err() == nil: // otherwise the stream has ended, or the next scan ends it
			pt.writeFailed(err)
		}
	}
	pt.writing = false
	if st.ended() {
		f.changed.raise() // a promotion may be waiting
	}
}

// submit passes a chunk to the partition. Each prefix of its proposals leaves a log from which another leader can
// continue.
func (st *stream) submit(c *chunk) {
	ctx, to, log := st.ctx, st.copier, st.part.log
	if c.lost && !st.isQueue {
		log.Warn("The source of a mirror has deleted records before they were copied",
			"from_offset", to.Next(), "to_offset", c.skipTo-1)
	}
	if c.lost {
		to.NoteLost(ctx, c.skipTo)
	}
	to.Skip(ctx, c.skipTo)
	to.MoveStart(ctx, c.start) // before the batches, so that a consumer cannot pass the lost offsets unnoticed
	if c.incomplete {
		log.Warn("A mirror was behind for longer than delete.retention.ms, and may have missed tombstones",
			"from_offset", to.Next())
		to.NoteIncomplete(ctx)
	}
	if !c.complete.IsZero() {
		to.NoteComplete(ctx, c.complete)
	}
	for _, b := range c.batches {
		to.Append(ctx, b)
	}
	to.MoveStart(ctx, c.start)
	if c.stop != "" {
		to.Stop(ctx, c.stop)
	}
}

// stored accounts for chunks that are committed. Fetcher.mu must be held.
func (st *stream) stored(chunks []chunk) {
	pt, wasReady := st.part, st.ready()
	for i := range chunks {
		c := &chunks[i]
		st.queuedChunks--
		st.queuedBytes -= c.bytes
		st.source.f.copied.Add(c.bytes)
		if !c.caughtUp.IsZero() {
			pt.caughtUp = c.caughtUp
		}
	}
	if !wasReady && st.lane != nil {
		st.lane.changed.raise()
	}
}
