package segment

import (
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// With Options.ManyCommands, any number of commands needs no memory and no space in the state file. Without it, older
// versions can read the state file.
func TestManyCommandsTakeNoMemory(t *testing.T) {
	for _, many := range []bool{false, true} {
		fs := crashfs.New(1)
		o := Options{FS: fs, Dir: "/log", Logger: quiet(), Config: smallConfig, ManyCommands: many}
		l, err := Open(o)
		testkit.Must(t, err)
		testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
		const batches = 300
		for i := range uint64(batches) {
			testkit.Must(t, l.Append([]NewEntry{{Index: 2 + 2*i, Term: 1, Type: Batch, Data: makeBatch(1, 1000, nil)}, {Index: 3 + 2*i, Term: 1, Type: Command, Data: []byte("ack")}}))
		}
		runs := 1
		if !many {
			runs += batches
		}
		if len(l.runs) != runs {
			t.Errorf("many commands %v: %d runs, want %d", many, len(l.runs), runs)
		}
		testkit.Must(t, l.Close())
		st, _, err := l.state.read()
		testkit.Must(t, err)
		if len(st.runs) != runs || st.noCommands != many {
			t.Errorf("many commands %v: the state has %d runs, want %d; it says %v", many, len(st.runs), runs, st.noCommands)
		}
		// The next Open skips the commands even without the option.
		o.ManyCommands = false
		l, err = Open(o)
		testkit.Must(t, err)
		offset, ranges := int64(0), 0
		for offset < batches {
			rs, err := l.ReadOffsets(offset, batches, 1<<20, true)
			testkit.Must(t, err)
			for _, r := range rs {
				if r.First != r.Last || r.NextOffset != offset+1 {
					t.Fatalf("a range of entries %d..%d up to offset %d, from %d on", r.First, r.Last, r.NextOffset, offset)
				}
				offset = r.NextOffset
				ranges++
				r.Release()
			}
		}
		if ranges != batches {
			t.Errorf("%d ranges", ranges)
		}
		testkit.Must(t, l.Close())
	}
}

// A read goes on when the log grows under it.
func TestReadsOfAGrowingLog(t *testing.T) {
	l, err := Open(Options{FS: crashfs.New(1), Dir: "/log", Logger: quiet(), Config: smallConfig, ManyCommands: true})
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
	const batches = 3000
	done := make(chan error, 1)
	go func() {
		for i := range uint64(batches) {
			if err := l.Append([]NewEntry{{Index: 2 + 2*i, Term: 1, Type: Batch, Data: makeBatch(1, 100, nil)}, {Index: 3 + 2*i, Term: 1, Type: Command, Data: []byte("ack")}}); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	for offset := int64(0); offset < batches; {
		rs, err := l.ReadOffsets(offset, batches, 1<<20, true)
		testkit.Must(t, err)
		for _, r := range rs {
			offset = r.NextOffset
			r.Release()
		}
	}
	testkit.Must(t, <-done)
	testkit.Must(t, l.Close())
}

// A new segment's file is empty until its first entry is written with the header. A reader that reached the end of the
// log there continues after the header.
func TestEndOfAnEmptySegment(t *testing.T) {
	l, err := Open(Options{FS: crashfs.New(1), Dir: "/log", Logger: quiet(), Config: smallConfig})
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Batch, Data: makeBatch(1, 100, nil)}}))
	testkit.Must(t, l.roll())
	byOffset, err := l.locateOffset(1)
	testkit.Must(t, err)
	byIndex, err := l.locateIndex(2)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 2, Term: 1, Type: Batch, Data: makeBatch(1, 100, nil)}}))
	for _, c := range []cursor{byOffset, byIndex} {
		if to, err := l.walkTo(c, c.s.size, func(*head) bool { return true }); err != nil || to.index != 3 {
			t.Errorf("from position %d the reader came to entry %d: %v", c.pos, to.index, err)
		}
	}
	testkit.Must(t, l.Close())
}

// ExpectCommands may be called at any time, even during a read. No range contains a command, before or after a crash.
func TestExpectCommandsWhileReading(t *testing.T) {
	for seed := range uint64(20) {
		fs := crashfs.New(seed)
		o := Options{FS: fs, Dir: "/log", Logger: quiet(), Config: smallConfig}
		l, err := Open(o)
		testkit.Must(t, err)
		batch := func(index uint64) NewEntry {
			return NewEntry{Index: index, Term: 1, Type: Batch, Data: makeBatch(1, 1000, nil)}
		}
		onlyBatches := func(l *Log) {
			ranges, err := l.ReadOffsets(0, l.NextOffset(), 1<<20, true)
			for _, r := range ranges {
				if r.First != r.Last || r.First%2 == 0 {
					t.Errorf("seed %d: a range of entries %d..%d", seed, r.First, r.Last)
				}
				r.Release()
			}
			if err != nil || len(ranges) == 0 {
				t.Errorf("seed %d: %d ranges, %v", seed, len(ranges), err)
			}
		}
		testkit.Must(t, l.Append([]NewEntry{batch(1)}))
		var reading sync.WaitGroup
		reading.Go(func() {
			for l.LastIndex() < 41 {
				onlyBatches(l)
			}
		})
		for i := range uint64(20) {
			if i == seed {
				l.ExpectCommands()
			}
			testkit.Must(t, l.Append([]NewEntry{{Index: 2 + 2*i, Term: 1, Type: Command, Data: []byte("ack")}}))
			testkit.Must(t, l.Append([]NewEntry{batch(3 + 2*i)}))
		}
		reading.Wait()
		testkit.Must(t, l.Sync())
		o.FS = fs.Crash()
		l.Abandon()
		l, err = Open(o)
		testkit.Must(t, err)
		onlyBatches(l)
		testkit.Must(t, l.Close())
	}
}
