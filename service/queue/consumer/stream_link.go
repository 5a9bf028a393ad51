package consumer

import (
	"maps"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/ledger"
)

// This file implements Link for a stream. Reading ahead withholds nothing from other consumers, so the credit only
// replaces the prefetch.

// streamDrain is the state of a drain. The consumer's lock guards it.
type streamDrain struct {
	wanted bool // a drain was granted after the last lookup began
	asking bool // findEnds is running
	ends   map[meta.PartitionKey]int64
}

// Grant implements Link.
func (f *streamConsumer) Grant(credit int, drain bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.o.Prefetch, f.taken = credit, 0
	f.drained.Broadcast()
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
		ends := maps.Clone(f.positions)
		f.mu.Unlock()
		for key := range ends {
			for pause := host.Backoff(); f.ctx.Err() == nil; _ = f.s.Sleep(pause.Next()) {
				if end, err := f.s.streamEnd(f.ctx, key); err == nil {
					ends[key] = end
					break
				}
			}
		}
		f.mu.Lock()
		f.drain.ends = ends
	}
	f.drain.asking = false
	f.mu.Unlock()
	f.o.Wake()
}

// advance records that a partition was read up to an offset.
func (f *streamConsumer) advance(key meta.PartitionKey, next int64) {
	f.mu.Lock()
	awaited := f.positions[key] < f.drain.ends[key]
	f.positions[key] = next
	f.mu.Unlock()
	if awaited {
		f.o.Wake()
	}
}

// Drained implements Link.
func (f *streamConsumer) Drained() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, end := range f.drain.ends {
		if f.positions[key] < end {
			return false
		}
	}
	return !f.drain.asking && len(f.buffer) == 0
}

// Annotate implements Link: no outcome changes a stream.
func (f *streamConsumer) Annotate(Outcome, ledger.Annotations, ...uint64) {}
