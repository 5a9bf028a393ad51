package segment

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// viewWriter changes a view as the log's writer does, but has no files. Its model is the list of entries.
type viewWriter struct {
	view
	rnd   *rand.Rand
	model []viewEntry
}

type viewEntry struct {
	at   cursor // before the entry
	term uint64
	typ  Type
}

const testHeaderSize = 100

func newViewWriter(seed uint64) *viewWriter {
	w := &viewWriter{rnd: rand.New(rand.NewPCG(seed, 0))}
	w.init(func() time.Time { return time.Unix(1, 0) }, false)
	w.reset(1, 0, 0)
	w.roll()
	return w
}

func (w *viewWriter) roll() {
	next := w.next()
	w.addSegment(&seg{
		baseOffset: next.offset, firstIndex: next.index, prevTerm: w.lastTerm(), headerSize: testHeaderSize,
		nextOffset: next.offset, nextIndex: next.index, maxTS: -1, maxTSOffset: -1,
	})
}

// appendEntry publishes a batch, or a no-op that begins a term.
func (w *viewWriter) appendEntry() {
	at := w.active().end()
	at.pos = max(at.pos, testHeaderSize)
	e, size := NewEntry{Index: at.index, Term: w.lastTerm() + 1, Type: Noop}, reservedSize
	if w.lastTerm() > 0 && w.rnd.IntN(4) > 0 {
		e.Term, e.Type = w.lastTerm(), Batch
		e.Data = makeBatch(1+w.rnd.IntN(3), w.rnd.Int64N(100), nil)
		size = len(e.Data)
	}
	w.publish(Config{Fsync: true, IndexIntervalBytes: 100}, []NewEntry{e}, at.pos+int64(size))
	w.model = append(w.model, viewEntry{at: at, term: e.Term, typ: e.Type})
}

// change makes one random change.
func (w *viewWriter) change() {
	s := w.active()
	switch choice := w.rnd.IntN(10); {
	case choice == 0 && s.nextOffset > s.baseOffset:
		w.roll()
	case choice == 1 && len(w.model) > 0:
		kept := max(0, len(w.model)-1-w.rnd.IntN(5))
		c := w.model[kept].at
		w.dropTail(c)
		w.markTruncated(c.pos)
		w.model = w.model[:kept]
	case choice == 2:
		offset := w.StartOffset() + w.rnd.Int64N(w.NextOffset()-w.StartOffset()+1)
		gone, _ := w.segmentsBelow(offset)
		before := w.advanceStart(offset, len(gone))
		if w.rnd.IntN(2) == 0 {
			w.restoreStart(before)
			return
		}
		w.model = slices.DeleteFunc(w.model, func(e viewEntry) bool { return slices.Contains(gone, e.at.s) })
	default:
		w.appendEntry()
	}
}

// After any sequence of appends, rolls, truncations and moves of the log start:
//   - the view has exactly the model's entries, with their terms and types;
//   - a search in memory finds either the entry's own cursor, or the end of its segment.
func TestViewAgreesWithItsModel(t *testing.T) {
	for seed := range uint64(100) {
		w := newViewWriter(seed)
		for range 80 {
			w.change()
			if got := w.LastIndex() + 1 - w.FirstIndex(); got != uint64(len(w.model)) {
				t.Fatalf("seed %d: the view has %d entries, want %d", seed, got, len(w.model))
			}
			for _, want := range w.model {
				index := want.at.index
				term, _ := w.Term(index)
				if typ, _, _ := w.Type(index); term != want.term || typ != want.typ {
					t.Fatalf("seed %d: entry %d is a %v of term %d, want a %v of term %d",
						seed, index, typ, term, want.typ, want.term)
				}
				got, exact := w.findIndex(index)
				if got.s != want.at.s || (exact && got != want.at) || (!exact && got != got.s.end()) {
					t.Fatalf("seed %d: entry %d is found at %+v (exact: %t), want %+v",
						seed, index, got, exact, want.at)
				}
			}
		}
	}
}

func TestViewChecksItsChanges(t *testing.T) {
	mustViolate(t, "a segment after a hole", func() {
		newViewWriter(1).addSegment(&seg{firstIndex: 2})
	})
	mustViolate(t, "a frame that was not written", func() {
		newViewWriter(1).publish(Config{}, []NewEntry{{Index: 1, Term: 1, Type: Noop}}, testHeaderSize)
	})
	mustViolate(t, "a sync beyond the end", func() { newViewWriter(1).markSynced(1, time.Time{}) })
}
