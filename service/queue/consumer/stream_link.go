package consumer

import (
	"slices"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// This file implements Link for a stream. Reading ahead withholds nothing from other consumers, so the credit only
// replaces the prefetch.

// streamDrain is the state of a drain. The consumer's lock guards it.
type streamDrain struct {
	wanted bool    // a drain was granted after the last lookup began
	asking bool    // findEnds is running
	ends   []int64 // the offsets that the cursors must reach, in their order
}

// awaits reports whether a cursor has not reached the end of the drain.
func (d *streamDrain) awaits(c *streamCursor) bool {
	i := int(c.partition - c.f.cursors[0].partition)
	if i >= len(d.ends) {
		return false
	}
	return d.ends[i] > 0 && (c.where != rpc.FromOffset || c.at < d.ends[i])
}

// Grant implements Link.
func (f *streamConsumer) Grant(credit int, drain bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.o.Prefetch = credit
	f.taken = 0
	f.readLocked()

	f.drain.wanted = drain
	if drain && !f.drain.asking {
		f.drain.asking = true
		f.s.Go(f.findEnds)
	}
}

// findEnds looks up the offsets that a drain must reach.
func (f *streamConsumer) findEnds() {
	f.mu.Lock()
	for f.drain.wanted {
		f.drain.wanted = false
		first, count := f.cursors[0].partition, len(f.cursors)
		f.mu.Unlock()

		// The lookup fails only if the consumer is ending, or its stream is deleted.
		ends, _ := f.s.streams.reads.ends(f.ctx, f.topic, first, count)

		f.mu.Lock()
		f.drain.ends = ends
	}
	f.drain.asking = false
	f.mu.Unlock()

	f.o.Wake()
}

// Drained implements Link.
func (f *streamConsumer) Drained() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.drain.asking && f.buffer.len() == 0 && !slices.ContainsFunc(f.cursors, f.drain.awaits)
}

// Annotate implements Link: no outcome changes a stream.
func (f *streamConsumer) Annotate(Outcome, ledger.Annotations, ...uint64) {}
