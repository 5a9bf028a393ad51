package segment

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

// fate returns what a round of compaction does with a batch: 0 keeps it, 1 shortens it, 2 empties it, 3 removes it.
// Later rounds remove more.
func fate(index uint64, seed, round int) int {
	h := (index*2654435761 + uint64(seed)*40503) >> 3 % 11
	return min(3, int(h)%4*round)
}

// cutBatch is a batch with one record less.
func cutBatch(frame []byte) []byte {
	b := bytes.Clone(frame[:record.HeaderSize+(len(frame)-record.HeaderSize)/2])
	b[57+3] = 1
	be := record.Batch(b)
	putLength(b)
	be.StampCRC()
	return b
}

func putLength(b []byte) {
	n := len(b) - record.Overhead
	b[8], b[9], b[10], b[11] = byte(n>>24), byte(n>>16), byte(n>>8), byte(n)
}

// rounds returns the form of a batch after each round, or nil once it is removed.
func rounds(index uint64, frame []byte, seed, n int) [][]byte {
	out := [][]byte{frame}
	for r := 1; r <= n; r++ {
		prev := out[len(out)-1]
		next := prev
		switch {
		case prev == nil:
		case fate(index, seed, r) == 1 && len(prev) > record.HeaderSize:
			next = cutBatch(prev)
		case fate(index, seed, r) == 2:
			next = record.Emptied(prev)
		case fate(index, seed, r) == 3:
			next = nil
		}
		out = append(out, next)
	}
	return out
}

// compacted is a log that was written in full, and what each round makes of its entries.
type compacted struct {
	frames
	seed  int
	forms map[uint64][][]byte
}

func (m *compacted) note(n int) {
	m.forms = map[uint64][][]byte{}
	for i, e := range m.es {
		if e.Type == Batch {
			m.forms[e.Index] = rounds(e.Index, m.bytes[i], m.seed, n)
		}
	}
}

// compact does a round.
func (m *compacted) compact(l *Log, round int) error {
	_, err := l.Compact(Compaction{
		UpTo: math.MaxUint64, Pace: func(int) error { return nil },
		Rewrite: func(e Entry, frame []byte) ([]byte, error) {
			forms := m.forms[e.Index]
			for r := round; r >= 0; r-- {
				if bytes.Equal(forms[r], frame) { // as an earlier round left it
					if bytes.Equal(forms[round], frame) {
						return frame, nil
					}
					return forms[round], nil
				}
			}
			return nil, fmt.Errorf("batch %d has a form that no round gave it", e.Index)
		},
	})
	return err
}

// check compares the log with the model: each entry is as one of the rounds from..to left it.
func (m *compacted) check(t rapid.TB, l *Log, from, to int) {
	t.Helper()
	if l.LastIndex() != m.next()-1 || l.NextOffset() != m.offset() {
		t.Fatalf("ends at entry %d, offset %d; want %d, %d", l.LastIndex(), l.NextOffset(), m.next()-1, m.offset())
	}
	next := uint64(1)
	var live [][]byte
	testkit.Must(t, l.Scan(1, func(e Entry) bool {
		if e.Index != next {
			t.Fatalf("entry %d follows %d", e.Index, next-1)
		}
		next = e.Last() + 1
		for i := e.Index; i <= e.Last(); i++ {
			m.checkEntry(t, l, &e, i, from, to)
		}
		first, last := m.es[m.holds(e.Index)], m.es[m.holds(e.Last())]
		if e.BaseOffset != first.BaseOffset || e.NextOffset != last.NextOffset {
			t.Fatalf("entry %d at offsets %d..%d, want %d..%d", e.Index, e.BaseOffset, e.NextOffset, first.BaseOffset, last.NextOffset)
		}
		if e.Type == Batch {
			b, _, err := l.ReadFrames(nil, e.Index, e.Index, 1)
			testkit.Must(t, err)
			live = append(live, b)
		}
		return true
	}))
	if next != m.next() {
		t.Fatalf("the scan ended before entry %d of %d", next, m.next())
	}
	got := readAll(t, l, 0)
	if !bytes.Equal(got, bytes.Join(live, nil)) {
		t.Fatalf("readers see %d bytes, %d are there", len(got), len(bytes.Join(live, nil)))
	}
	if e, end := l.EpochEnd(math.MaxInt32); end != m.offset() || uint64(e) != m.term() {
		t.Fatalf("epoch %d ends at %d", e, end)
	}
	ts, _ := l.MaxTimestamp(0)
	want := int64(-1)
	for _, b := range live {
		if record.Batch(b).Count() > 0 {
			want = max(want, record.Batch(b).MaxTimestamp())
		}
	}
	if ts != want {
		t.Fatalf("max timestamp %d, want %d", ts, want)
	}
	testkit.Must(t, l.Scrub(func(int) error { return nil }))
}

func (m *compacted) checkEntry(t rapid.TB, l *Log, e *Entry, i uint64, from, to int) {
	t.Helper()
	orig := m.es[m.holds(i)]
	if term, ok := l.Term(i); !ok || term != m.termAt(t, i) {
		t.Fatalf("entry %d has term %d, want %d", i, term, m.termAt(t, i))
	}
	typ, payload, ok := l.Type(i)
	if !ok || typ != e.Type {
		t.Fatalf("entry %d is of type %v, its frame of %v", i, typ, e.Type)
	}
	switch orig.Type {
	case Batch:
		for r := from; r <= to; r++ {
			form := m.forms[i][r]
			if form == nil && typ == Gap || form != nil && typ == Batch && bytes.Equal(e.Header, form[:record.HeaderSize]) && e.Size == len(form) {
				return
			}
		}
		t.Fatalf("batch %d is a %v of %d bytes, which none of the rounds %d..%d made", i, typ, e.Size, from, to)
	case Configuration:
		if typ != Configuration || !bytes.Equal(payload, orig.Payload) {
			t.Fatalf("the configuration at %d is a %v", i, typ)
		}
	case Command:
		if typ != Command || !bytes.Equal(e.Payload, orig.Payload) {
			t.Fatalf("the command at %d is a %v", i, typ)
		}
	default:
		if typ != Gap && typ != orig.Type {
			t.Fatalf("entry %d is a %v, was a %v", i, typ, orig.Type)
		}
	}
}

// readAll is what a consumer gets from an offset on.
func readAll(t rapid.TB, l *Log, from int64) []byte {
	t.Helper()
	var got []byte
	for {
		rs, err := l.ReadOffsets(from, l.NextOffset(), 3000, true)
		testkit.Must(t, err)
		if len(rs) == 0 {
			return got
		}
		for _, r := range rs {
			b := readRange(t, r)
			got = append(got, b...)
			for ; len(b) > 0; b = b[record.Batch(b).Size():] {
				from = record.Batch(b).NextOffset()
			}
		}
	}
}

func genCompacted(t *rapid.T, steps, n int) *compacted {
	m := &compacted{seed: rapid.IntRange(0, 1000).Draw(t, "seed")}
	for range steps {
		genFrames(t, &m.frames)
	}
	m.note(n)
	return m
}

// Whatever is removed, in any order with appends and restarts, indexes, terms and offsets are preserved, and readers
// see exactly the remaining batches.
func TestCompact(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := genCompacted(rt, rapid.IntRange(1, 10).Draw(rt, "steps"), 3)
		o := Options{FS: vfs.OS(), Dir: t.TempDir(), Logger: quiet(), Config: smallConfig}
		l, err := Open(o)
		testkit.Must(rt, err)
		testkit.Must(rt, l.Append(m.entries(0)))
		for round := 1; round <= 3; round++ {
			from := 0
			if rapid.Bool().Draw(rt, "roll") {
				testkit.Must(rt, l.Roll())
				from = round
			}
			if len(l.Segments()) > 0 && l.Segments()[len(l.Segments())-1].Size > 0 {
				from = 0 // the active segment stays
			}
			testkit.Must(rt, m.compact(l, round))
			m.check(rt, l, from, round)
			testkit.Must(rt, l.SetCleaned(Cleaned{Offset: int64(round), Horizon: 2, Left: 3}, l.Generation()))
			switch rapid.IntRange(0, 3).Draw(rt, "restart") {
			case 0:
				testkit.Must(rt, l.Close())
				l, err = Open(o)
			case 1:
				l, err = Open(o)
			}
			testkit.Must(rt, err)
			m.check(rt, l, from, round)
			if got := l.Cleaned(); got != (Cleaned{Offset: int64(round), Horizon: 2, Left: 3}) {
				rt.Fatalf("%+v", got)
			}
		}
		testkit.Must(rt, l.Close())
		for _, s := range l.Segments() {
			var out strings.Builder
			if sound, err := Dump(&out, o.FS, s.Path, true); err != nil || !sound {
				rt.Fatalf("dump: %v\n%s", err, out.String())
			}
		}
	})
}

// TestCompactMerges: small neighbours become one segment, and one gap. Full segments that a pass makes small are merged
// by the next.
func TestCompactMerges(t *testing.T) {
	l, _, m := testLog(t, crashfs.New(1), Config{Fsync: true, SegmentBytes: 4000, IndexIntervalBytes: 150})
	for range 20 {
		mustAppend(t, l, m, batches(m, 3, 900))
	}
	testkit.Must(t, l.Roll())
	before := len(l.Segments())
	keep := m.entries[len(m.entries)-1].Index
	pass := Compaction{UpTo: math.MaxUint64, Pace: func(int) error { return nil }, Rewrite: func(e Entry, frame []byte) ([]byte, error) {
		if e.Index == keep {
			return frame, nil
		}
		return nil, nil
	}}
	_, err := l.Compact(pass)
	testkit.Must(t, err)
	done, err := l.Compact(pass)
	testkit.Must(t, err)
	segs := l.Segments()
	if len(segs) != 2 || segs[0].Size > 2000 || before < 20 || done.SegmentsBefore != before-1 || done.SegmentsAfter != 1 {
		t.Fatalf("%d segments became %+v: %+v", before, segs, done)
	}
	n := 0
	testkit.Must(t, l.Scan(1, func(e Entry) bool { n++; return true }))
	if n > 4 { // the first no-op, a gap, the batch; the entries of the harness
		t.Fatalf("%d frames", n)
	}
}

// crashRun appends in several steps, with rolls, and compacts after each; done is the last round that was finished.
func crashRun(o Options, m *compacted, rolls int) (l *Log, appended, done int, err error) {
	if l, err = Open(o); err != nil {
		return nil, 0, 0, err
	}
	all := m.entries(0)
	for round := 1; round <= rolls; round++ {
		to := len(all) * round / rolls
		if to > appended {
			if err := l.Append(all[appended:to]); err != nil {
				return l, appended, done, err
			}
		}
		appended = to
		if err := l.Roll(); err != nil {
			return l, appended, done, err
		}
		if err := m.compact(l, round); err != nil {
			return l, appended, done, err
		}
		done = round
		if err := l.SetCleaned(Cleaned{Offset: int64(round)}, l.Generation()); err != nil {
			return l, appended, done, err
		}
	}
	return l, appended, done, nil
}

// The power fails at every sync before, during and after a compaction in turn. Each entry is then in the form of some
// round, never older than a finished round, and the compaction can be repeated.
func TestCompactCrashAtEverySync(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := genCompacted(rt, rapid.IntRange(1, 2).Draw(rt, "steps"), 4)
		seed := rapid.Uint64().Draw(rt, "disk")
		for n := 1; ; n++ {
			fs := crashfs.New(seed + uint64(n))
			o := Options{FS: fs, Dir: "/log", Logger: quiet(), BootID: "boot-1", Config: smallConfig, Sync: NewSyncer(1)}
			fs.CrashAt(n)
			_, appended, done, err := crashRun(o, m, 2)
			if !fs.Crashed() {
				testkit.Must(rt, err)
				return
			}
			o.FS, o.BootID = fs.Crash(), "boot-2"
			m.restart(rt, o, appended, done, 2, fmt.Sprintf("sync %d", n))
		}
	})
}

// TestCompactKillAtEveryOperation: the process dies at each operation of the file system in turn. The page cache stays.
func TestCompactKillAtEveryOperation(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := genCompacted(rt, 1, 4)
		for n := rapid.IntRange(1, 5).Draw(rt, "first"); ; n += 5 { // the others in other runs
			fs := crashfs.New(1)
			o := Options{FS: fs, Dir: "/log", Logger: quiet(), BootID: "boot-1", Config: smallConfig, Sync: NewSyncer(1)}
			left := n
			fs.SetHook(func(crashfs.Op, string) error {
				if left--; left == 0 {
					fs.Kill()
				}
				return nil
			})
			_, appended, done, err := crashRun(o, m, 2)
			fs.SetHook(nil)
			if left > 0 {
				testkit.Must(rt, err)
				return
			}
			o.FS = fs.Kill()
			m.restart(rt, o, appended, done, 2, fmt.Sprintf("operation %d", n))
		}
	})
}

// restart opens the log after a crash, checks it, and finishes the workload.
func (m *compacted) restart(t *rapid.T, o Options, appended, done, rolls int, where string) {
	l, err := Open(o)
	if err != nil {
		t.Fatalf("%s: %v", where, err)
	}
	if i := m.holds(l.LastIndex()); l.LastIndex() > 0 && m.es[i].Last() != l.LastIndex() || l.LastIndex() > 0 && i+1 < appended {
		t.Fatalf("%s: the log ends at entry %d, %d frames were appended", where, l.LastIndex(), appended)
	}
	if c := l.Cleaned().Offset; c > int64(done)+1 || c < int64(done)-1 {
		t.Fatalf("%s: compacted up to %d after round %d", where, c, done)
	}
	have := 0
	if last := l.LastIndex(); last > 0 {
		have = m.holds(last) + 1
	}
	whole := *m
	part := compacted{es: m.es[:have], bytes: m.bytes[:have], seed: m.seed, forms: m.forms}
	if have > 0 {
		part.check(t, l, 0, 4)
		if n := len(m.es) * done / rolls; n > 0 { // the result of a finished round is durable
			testkit.Must(t, l.Scan(1, func(e Entry) bool {
				m.checkEntry(t, l, &e, e.Index, done, 4)
				return e.Last() < m.es[n-1].Last()
			}))
		}
	}
	if rest := whole.entries(have); len(rest) > 0 {
		testkit.Must(t, l.Append(rest))
	}
	testkit.Must(t, l.Roll())
	if err := m.compact(l, 4); err != nil {
		t.Fatalf("%s: %v", where, err)
	}
	m.check(t, l, 4, 4)
	names, err := o.FS.ReadDir(o.Dir)
	testkit.Must(t, err)
	for _, n := range names {
		if strings.HasSuffix(n.Name(), cleanedSuffix) {
			t.Fatalf("%s: %s was left", where, n.Name())
		}
	}
	testkit.Must(t, l.Close())
	if l, err = Open(o); err != nil || !l.Recovery().Clean {
		t.Fatalf("%s: clean start: %v", where, err)
	}
	m.check(t, l, 4, 4)
	testkit.Must(t, l.Close())
}

// Each file system call fails once, or finds the disk full. Whether the log continues or fails, the data on disk is
// valid.
func TestCompactFailures(t *testing.T) {
	m := &compacted{seed: 7}
	mm := &model{}
	first := []NewEntry{{Index: 1, Term: 1, Type: Noop}}
	mm.add(first)
	m.add(t, first)
	for range 12 {
		es := batches(mm, 2, 700)
		mm.add(es)
		m.add(t, es)
	}
	m.note(4)
	for _, fail := range []error{errors.New("injected"), syscall.ENOSPC} {
		for n := 1; ; n++ {
			fs := crashfs.New(uint64(n))
			o := Options{FS: fs, Dir: "/log", Logger: quiet(), BootID: "boot-1", Config: smallConfig, Sync: NewSyncer(1)}
			l, err := Open(o)
			testkit.Must(t, err)
			testkit.Must(t, l.Append(m.entries(0)))
			testkit.Must(t, l.Roll())
			left := n
			fs.SetHook(func(crashfs.Op, string) error {
				if left--; left == 0 {
					return fail
				}
				return nil
			})
			err = m.compact(l, 1)
			fs.SetHook(nil)
			if left > 0 {
				testkit.Must(t, err)
				break
			}
			if !errors.Is(err, ErrFailed) {
				m.check(t, l, 0, 1)
				testkit.Must(t, m.compact(l, 2)) // nothing stands in the way
				m.check(t, l, 2, 2)
			}
			_ = l.Close()
			for _, boot := range []string{"boot-1", "boot-2"} {
				o.BootID = boot
				if boot == "boot-2" {
					o.FS = fs.Crash()
				}
				l, err := Open(o)
				if err != nil {
					t.Fatalf("operation %d: %v", n, err)
				}
				m.check(t, l, 0, 2)
				testkit.Must(t, m.compact(l, 2))
				m.check(t, l, 2, 2)
				_ = l.Close()
			}
		}
	}
}

// Readers that continue across segment swaps miss no remaining batch, and see none twice.
func TestCompactUnderReaders(t *testing.T) {
	l, _, m := testLog(t, crashfs.New(1), Config{Fsync: true, SegmentBytes: 4000, IndexIntervalBytes: 150})
	for range 60 {
		mustAppend(t, l, m, batches(m, 3, 500))
	}
	testkit.Must(t, l.Roll())
	var done, keep sync.Map // keep: batches that no round takes out
	for _, e := range m.entries {
		if e.Type == Batch && e.Index%7 == 0 {
			keep.Store(e.BaseOffset, true)
		}
	}
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for stop := false; !stop; {
				_, stop = done.Load("all")
				seen, last := 0, int64(-1)
				for b := readAll(t, l, 0); len(b) > 0; b = b[record.Batch(b).Size():] {
					base := record.Batch(b).BaseOffset()
					if base <= last {
						t.Errorf("offset %d after %d", base, last)
					}
					if last = base; base >= 0 {
						if _, ok := keep.Load(base); ok {
							seen++
						}
					}
				}
				want := 0
				keep.Range(func(any, any) bool { want++; return true })
				if seen != want {
					t.Errorf("%d of %d batches that stay", seen, want)
				}
				if _, err := l.Entry(l.LastIndex() / 2); err != nil {
					t.Error(err)
				}
				if err := l.Scrub(func(int) error { return nil }); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for round := uint64(1); round <= 6; round++ {
		_, err := l.Compact(Compaction{UpTo: math.MaxUint64, Pace: func(int) error { return nil }, Rewrite: func(e Entry, frame []byte) ([]byte, error) {
			if e.Index%7 == 0 || e.Index%7 > round {
				return frame, nil
			}
			return nil, nil
		}})
		testkit.Must(t, err)
	}
	done.Store("all", true)
	readers.Wait()
}

// TestCompactFindsDamage: a flipped bit is not copied under a new checksum.
func TestCompactFindsDamage(t *testing.T) {
	fs := crashfs.New(1)
	l, _, m := testLog(t, fs, Config{Fsync: true, SegmentBytes: 4000, IndexIntervalBytes: 150})
	for range 10 {
		mustAppend(t, l, m, batches(m, 3, 900))
	}
	s := l.Segments()[2]
	testkit.Must(t, fs.Flip(s.Path, s.Size/2, 1))
	_, err := l.Compact(Compaction{UpTo: math.MaxUint64, Pace: func(int) error { return nil }, Rewrite: func(_ Entry, frame []byte) ([]byte, error) {
		return record.Emptied(frame), nil
	}})
	if !errors.Is(err, ErrCorrupt) {
		t.Fatal(err)
	}
}

// The process is killed at each operation of a compaction in turn, while the entries after the merged segments are
// unsynced (Config.Fsync is off). A remaining file of a merged segment is a leftover.
func TestCompactBesideUnsynced(t *testing.T) {
	for n := 1; ; n++ {
		fs := crashfs.New(1)
		l, o, m := testLog(t, fs, Config{SegmentBytes: 4000, IndexIntervalBytes: 150})
		for range 6 {
			mustAppend(t, l, m, batches(m, 3, 900))
		}
		last, left := l.LastIndex(), n
		fs.SetHook(func(crashfs.Op, string) error {
			if left--; left == 0 {
				fs.Kill()
			}
			return nil
		})
		_, err := l.Compact(Compaction{UpTo: math.MaxUint64, Pace: func(int) error { return nil }, Rewrite: func(Entry, []byte) ([]byte, error) {
			return nil, nil
		}})
		fs.SetHook(nil)
		if left > 0 {
			testkit.Must(t, err)
			return
		}
		o.FS = fs.Kill()
		if l, err = Open(o); err != nil {
			t.Fatalf("operation %d: %v", n, err)
		}
		if l.LastIndex() != last {
			t.Fatalf("operation %d: the log ends at entry %d, not %d", n, l.LastIndex(), last)
		}
		testkit.Must(t, l.Close())
	}
}

// Segments that cannot be merged are rewritten one at a time, which needs disk space for only one more.
func TestCompactionNeedsRoomForOneSegment(t *testing.T) {
	fs := crashfs.New(1)
	const segmentBytes = 20_000
	l, _, m := testLog(t, fs, Config{Fsync: true, SegmentBytes: segmentBytes, IndexIntervalBytes: 4096})
	for range 100 {
		mustAppend(t, l, m, batches(m, 1, 1900))
	}
	before := l.Segments()
	fs.SetSpace(fs.Used() + segmentBytes + 4*crashfs.Sector)
	first := uint64(0)
	done, err := l.Compact(Compaction{
		UpTo: math.MaxUint64, Pace: func(int) error { return nil },
		Rewrite: func(e Entry, frame []byte) ([]byte, error) { // one batch of each segment goes
			if i := (e.Index - 1) / 10; i != first {
				first = i
				return nil, nil
			}
			return frame, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if done.SegmentsBefore < 8 || done.SegmentsAfter != done.SegmentsBefore || len(l.Segments()) != len(before) {
		t.Errorf("%+v of %d segments", done, len(before))
	}
}

// If a compaction merges the segment that retention has chosen as the new first one, the log start does not move. There
// may be no checkpoint for the merged segment's first entry.
func TestLogStartDoesNotMoveIntoAMergedSegment(t *testing.T) {
	l, _, m := testLog(t, crashfs.New(1), Config{Fsync: true, SegmentBytes: 4000, IndexIntervalBytes: 150})
	for range 20 {
		mustAppend(t, l, m, batches(m, 1, 900))
	}
	chosen := l.Segments()[2]
	for range 2 { // the second pass merges what the first made small
		_, err := l.Compact(Compaction{
			UpTo: math.MaxUint64, Pace: func(int) error { return nil },
			Rewrite: func(_ Entry, frame []byte) ([]byte, error) { return record.Emptied(frame), nil },
		})
		testkit.Must(t, err)
	}
	if l.Segments()[1].FirstIndex <= chosen.FirstIndex {
		t.Fatal("nothing was merged")
	}
	if err := l.AdvanceStart(chosen.BaseOffset, chosen.FirstIndex); !errors.Is(err, ErrMoved) {
		t.Errorf("%v, want ErrMoved", err)
	}
	if l.StartOffset() != 0 || l.FirstIndex() != 1 {
		t.Errorf("the log begins at offset %d, entry %d", l.StartOffset(), l.FirstIndex())
	}
	next := l.Segments()[1]
	testkit.Must(t, l.AdvanceStart(next.BaseOffset, next.FirstIndex))
	if l.FirstIndex() != next.FirstIndex {
		t.Errorf("the log begins at entry %d, want %d", l.FirstIndex(), next.FirstIndex)
	}
}

// Compaction leaves gaps between the batches that stay. One read goes over hundreds of them.
func TestReadOverManyGaps(t *testing.T) {
	l, _, m := testLog(t, crashfs.New(1), Config{Fsync: true, SegmentBytes: 1 << 20, IndexIntervalBytes: 4096})
	const stretches = 300
	for range stretches {
		mustAppend(t, l, m, append(batches(m, 1, 10), NewEntry{Index: m.next() + 1, Term: m.lastTerm(), Type: Void}))
	}
	ranges, err := l.ReadOffsets(0, math.MaxInt64, 1<<20, true)
	testkit.Must(t, err)
	for _, r := range ranges {
		r.Release()
	}
	if len(ranges) != stretches || ranges[len(ranges)-1].NextOffset != l.NextOffset() {
		t.Errorf("one read gives %d of %d stretches", len(ranges), stretches)
	}
}
