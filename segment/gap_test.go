package segment

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

// frames is a log as the list of its frames: what a Log with gaps must look like.
type frames struct {
	es    []Entry
	bytes [][]byte
}

func (m *frames) next() uint64 {
	if n := len(m.es); n > 0 {
		return m.es[n-1].Last() + 1
	}
	return 1
}

func (m *frames) offset() int64 {
	if n := len(m.es); n > 0 {
		return m.es[n-1].NextOffset
	}
	return 0
}

func (m *frames) term() uint64 {
	if n := len(m.es); n > 0 {
		return m.es[n-1].EndTerm()
	}
	return 0
}

// add takes the same entries as Append, and parses their frames.
func (m *frames) add(t rapid.TB, es []NewEntry) {
	for _, e := range es {
		b := AppendFrame(nil, e, m.offset())
		p, n, err := ParseFrame(b)
		testkit.Must(t, err)
		if n != len(b) {
			t.Fatalf("frame of %d bytes, parsed %d", len(b), n)
		}
		p.Index = e.Index
		m.es, m.bytes = append(m.es, p), append(m.bytes, b)
	}
}

// holds is the number of the frame that holds index.
func (m *frames) holds(index uint64) int {
	for i := range m.es {
		if index <= m.es[i].Last() {
			return i
		}
	}
	return -1
}

func (m *frames) termAt(t rapid.TB, index uint64) uint64 {
	e := m.es[m.holds(index)]
	if e.Type != Gap {
		return e.Term
	}
	g, err := ParseGap(e)
	testkit.Must(t, err)
	return g.TermAt(index)
}

// genGap draws a gap that may follow the log.
func genGap(t *rapid.T, m *frames) NewEntry {
	g := GapInfo{First: m.next(), BaseOffset: m.offset()}
	term := max(m.term(), 1) + uint64(rapid.IntRange(0, 1).Draw(t, "gapTerm"))
	g.Last, g.NextOffset = g.First, g.BaseOffset
	for {
		g.Terms = append(g.Terms, TermStart{Term: term, Index: g.Last, Offset: g.NextOffset})
		g.Last += uint64(rapid.IntRange(0, 300).Draw(t, "indexes"))
		g.NextOffset += int64(rapid.IntRange(0, 1000).Draw(t, "offsets"))
		if rapid.IntRange(0, 2).Draw(t, "more") > 0 {
			return g.Entry()
		}
		term += uint64(rapid.IntRange(1, 3).Draw(t, "dterm"))
		g.Last++
	}
}

func genFrames(t *rapid.T, m *frames) {
	for range rapid.IntRange(1, 6).Draw(t, "frames") {
		if rapid.IntRange(0, 2).Draw(t, "gap") == 0 {
			m.add(t, []NewEntry{genGap(t, m)})
			continue
		}
		mm := &model{first: m.next(), base: m.offset(), prevTerm: m.term()}
		m.add(t, genEntries(t, mm, 4))
	}
}

// entries are the frames from number i on as Append takes them.
func (m *frames) entries(i int) []NewEntry {
	var out []NewEntry
	for ; i < len(m.es); i++ {
		e := NewEntry{Index: m.es[i].Index, Term: m.es[i].Term, Type: m.es[i].Type, Data: m.es[i].Payload}
		if e.Type == Batch {
			e.Data, e.Stamped = bytes.Clone(m.bytes[i]), true
		}
		out = append(out, e)
	}
	return out
}

func (m *frames) check(t *rapid.T, l *Log) {
	if l.LastIndex() != m.next()-1 || l.NextOffset() != m.offset() {
		t.Fatalf("ends at entry %d, offset %d; want %d, %d", l.LastIndex(), l.NextOffset(), m.next()-1, m.offset())
	}
	for i := range m.es {
		want := &m.es[i]
		for _, index := range []uint64{want.Index, want.Last(), (want.Index + want.Last()) / 2} {
			if got, ok := l.Term(index); !ok || got != m.termAt(t, index) {
				t.Fatalf("term of %d: %d %v, want %d", index, got, ok, m.termAt(t, index))
			}
			typ, payload, ok := l.Type(index)
			if !ok || typ != want.Type || typ == Configuration && !bytes.Equal(payload, want.Payload) {
				t.Fatalf("type of %d: %v %v, want %v", index, typ, ok, want.Type)
			}
			got, err := l.Entry(index)
			testkit.Must(t, err)
			sameEntry(t, got, *want)
			if got.Last() != want.Last() || got.EndTerm() != want.EndTerm() {
				t.Fatalf("entry %d ends at %d of term %d, want %d of %d", index, got.Last(), got.EndTerm(), want.Last(), want.EndTerm())
			}
		}
	}
	if len(m.es) == 0 {
		return
	}
	from := rapid.Uint64Range(1, m.next()-1).Draw(t, "from")
	i := m.holds(from)
	testkit.Must(t, l.Scan(from, func(e Entry) bool {
		sameEntry(t, e, m.es[i])
		i++
		return true
	}))
	if i != len(m.es) {
		t.Fatalf("scan ended before frame %d of %d", i, len(m.es))
	}
	m.checkFrames(t, l, from)
	m.checkOffsets(t, l)
	if e, end := l.EpochEnd(math.MaxInt32); end != m.offset() || uint64(e) != m.term() {
		t.Fatalf("epoch %d ends at %d", e, end)
	}
}

// checkFrames: a follower gets whole frames, and the gap that the first entry lies in.
func (m *frames) checkFrames(t *rapid.T, l *Log, from uint64) {
	last := rapid.Uint64Range(from, m.next()-1).Draw(t, "last")
	maxBytes := rapid.IntRange(0, 5000).Draw(t, "maxBytes")
	b, n, err := l.ReadFrames(nil, from, last, maxBytes)
	testkit.Must(t, err)
	var want []byte
	i, end := m.holds(from), from
	for first := i; i < len(m.es) && m.es[i].Index <= last; i++ {
		if i > first && (len(want)+len(m.bytes[i]) > maxBytes || endsSegment(l, m.es[i-1].Last())) {
			break
		}
		want = append(want, m.bytes[i]...)
		end = min(m.es[i].Last(), last) + 1
	}
	if !bytes.Equal(b, want) || n != int(end-from) {
		t.Fatalf("frames of %d..%d: %d bytes for %d entries, want %d for %d", from, last, len(b), n, len(want), end-from)
	}
	index := m.es[m.holds(from)].Index
	testkit.Must(t, ParseFrames(from, b, func(e Entry, _ []byte) error {
		if e.Index != index {
			t.Fatalf("frame of entry %d, want %d", e.Index, index)
		}
		index = e.Last() + 1
		return nil
	}))
}

// checkOffsets: a read at an offset in a gap gets the next batch, and never a gap.
func (m *frames) checkOffsets(t *rapid.T, l *Log) {
	at := rapid.Int64Range(0, m.offset()).Draw(t, "offset")
	var got, want []byte
	for _, e := range m.es {
		if e.Type == Batch && e.NextOffset > at {
			want = append(want, m.bytes[m.holds(e.Index)]...)
		}
	}
	for next := at; ; {
		rs, err := l.ReadOffsets(next, m.offset(), 1<<20, true)
		testkit.Must(t, err)
		if len(rs) == 0 {
			break
		}
		for _, r := range rs {
			b := readRange(t, r)
			got = append(got, b...)
			for ; len(b) > 0; b = b[record.Batch(b).Size():] {
				next = record.Batch(b).NextOffset()
			}
		}
	}
	if !bytes.Equal(got, want) {
		t.Fatalf("read from offset %d: %d bytes, want %d", at, len(got), len(want))
	}
}

// A log with gap frames answers all queries of Raft, followers and readers, and recovers with any subset of its index
// and state files.
func TestGaps(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		o := Options{FS: vfs.OS(), Dir: t.TempDir(), Logger: quiet(), Config: smallConfig}
		l, err := Open(o)
		testkit.Must(rt, err)
		m := &frames{}
		for range rapid.IntRange(1, 8).Draw(rt, "steps") {
			n := len(m.es)
			genFrames(rt, m)
			testkit.Must(rt, l.Append(m.entries(n)))
			m.check(rt, l)
			switch how := rapid.IntRange(0, 5).Draw(rt, "restart"); how {
			case 0:
				testkit.Must(rt, l.Close())
				l, err = Open(o)
			case 1:
				l, err = Open(o) // killed
			case 2: // without the state, an index, or both
				testkit.Must(rt, l.Close())
				if rapid.Bool().Draw(rt, "state") {
					testkit.Must(rt, os.Remove(filepath.Join(o.Dir, "state")))
				}
				names, gerr := filepath.Glob(filepath.Join(o.Dir, "*"+indexSuffix))
				testkit.Must(rt, gerr)
				for _, name := range names {
					if rapid.Bool().Draw(rt, "index") {
						testkit.Must(rt, os.Remove(name))
					}
				}
				l, err = Open(o)
			}
			testkit.Must(rt, err)
			m.check(rt, l)
			testkit.Must(rt, l.Scrub(func(int) error { return nil }))
		}
		testkit.Must(rt, l.Close())
		for _, s := range l.Segments() {
			var out strings.Builder
			if sound, err := Dump(&out, o.FS, s.Path, false); err != nil || !sound {
				rt.Fatalf("dump: %v\n%s", err, out.String())
			}
		}
	})
}

// A follower that has part of a gap takes the rest. A start outside the gap is rejected.
func TestGapFrom(t *testing.T) {
	g := GapInfo{First: 10, Last: 30, BaseOffset: 100, NextOffset: 180, Terms: []TermStart{{3, 10, 100}, {5, 15, 120}, {6, 25, 150}}}
	got, err := g.From(16, 125)
	testkit.Must(t, err)
	if got.First != 16 || got.Last != 30 || len(got.Terms) != 2 || got.TermAt(16) != 5 || got.TermAt(24) != 5 || got.TermAt(25) != 6 {
		t.Fatalf("%+v", got)
	}
	for _, bad := range []struct {
		index  uint64
		offset int64
	}{{9, 100}, {31, 180}, {12, 99}, {12, 181}, {12, 130}} {
		if _, err := g.From(bad.index, bad.offset); !errors.Is(err, ErrInvalid) {
			t.Fatalf("%+v: %v", bad, err)
		}
	}
}

// Append rejects a gap that does not continue the log or is inconsistent.
func TestGapRefused(t *testing.T) {
	l, err := Open(Options{FS: vfs.OS(), Dir: t.TempDir(), Logger: quiet(), Config: smallConfig})
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 2, Type: Noop}}))
	good := GapInfo{First: 2, Last: 9, NextOffset: 5, Terms: []TermStart{{2, 2, 0}, {4, 5, 3}}}
	for what, change := range map[string]func(*GapInfo){
		"ends before it begins":  func(g *GapInfo) { g.Last = 1 },
		"offsets fall":           func(g *GapInfo) { g.NextOffset = -1 },
		"terms fall":             func(g *GapInfo) { g.Terms[1].Term = 1 },
		"a term behind the end":  func(g *GapInfo) { g.Terms[1].Index = 10 },
		"an offset behind it":    func(g *GapInfo) { g.Terms[1].Offset = 6 },
		"a term of before":       func(g *GapInfo) { g.Terms = []TermStart{{1, 2, 0}} },
		"a term that is too big": func(g *GapInfo) { g.Terms[1].Term = math.MaxInt32 + 1 },
	} {
		g := good
		g.Terms = append([]TermStart(nil), good.Terms...)
		change(&g)
		if err := l.Append([]NewEntry{g.Entry()}); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
	testkit.Must(t, l.Append([]NewEntry{good.Entry(), {Index: 10, Term: 4, Type: Batch, Data: makeBatch(1, 1, nil)}}))
	if err := l.TruncateSuffix(5); !errors.Is(err, ErrInvalid) {
		t.Fatalf("truncated inside a gap: %v", err)
	}
	testkit.Must(t, l.TruncateSuffix(10))
	if l.NextOffset() != 5 || l.LastIndex() != 9 {
		t.Fatalf("%d %d", l.NextOffset(), l.LastIndex())
	}
	testkit.Must(t, l.Close())
}
