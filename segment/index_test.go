package segment

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// batchAt is a batch of term 2, large enough for a record in the index now and then.
func batchAt(index uint64, ts int64) NewEntry {
	return NewEntry{Index: index, Term: 2, Type: Batch, Data: makeBatch(1, ts, make([]byte, 5000))}
}

// twoSegments is a log with entries 1 to 4 in a closed segment, and 5 and 6 in the next.
func twoSegments(t *testing.T, seed uint64) (*crashfs.FS, Options, *Log) {
	t.Helper()
	fs := crashfs.New(seed)
	o := journalOptions(fs)
	l, err := Open(o)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}, {Index: 2, Term: 2, Type: Noop}, batchAt(3, 1000), batchAt(4, 2000)}))
	testkit.Must(t, l.Roll())
	testkit.Must(t, l.Append([]NewEntry{{Index: 5, Term: 2, Type: Noop}, batchAt(6, 3000)}))
	return fs, o, l
}

// An index has a record for every reserved frame before its last mark, including frames that Open knew only from the
// state file. After an interrupted truncation the state file covers less, and only the index has the terms.
func TestIndexHasAllReserved(t *testing.T) {
	fs, o, l := twoSegments(t, 1)
	testkit.Must(t, l.TruncateSuffix(4)) // the mark at the end of the first segment goes
	fs = fs.Kill()
	o.FS = fs
	l, err := Open(o)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{batchAt(4, 2000), batchAt(5, 2000)}))
	testkit.Must(t, l.Roll())
	testkit.Must(t, l.Append([]NewEntry{batchAt(6, 3000)}))
	fs.SetHook(func(op crashfs.Op, _ string) error {
		if op == crashfs.OpRemove {
			return crashfs.ErrCrashed
		}
		return nil
	})
	if err := l.TruncateSuffix(2); err == nil {
		t.Fatal("a segment was removed")
	}
	fs.SetHook(nil)
	o.FS = fs.Kill()
	l, err = Open(o)
	testkit.Must(t, err)
	if term, _ := l.Term(6); l.LastIndex() != 6 || term != 2 {
		t.Fatalf("the log ends with entry %d of term %d", l.LastIndex(), term)
	}
}

// A segment that becomes the active one again is not searched with the index records of the deleted one.
func TestTimeDuringTruncation(t *testing.T) {
	fs, _, l := twoSegments(t, 1)
	asked := false
	fs.SetHook(func(op crashfs.Op, _ string) error {
		if op == crashfs.OpRename && !asked {
			asked = true
			if offset, ok, err := l.OffsetForTime(1000); offset != 0 || !ok || err != nil {
				t.Errorf("offset %d, %v, %v", offset, ok, err)
			}
		}
		return nil
	})
	testkit.Must(t, l.TruncateSuffix(4))
	if !asked {
		t.Fatal("no state was written")
	}
}

// A reader rebuilds a corrupt index while a truncation reaches back into its segment. The new index must not describe
// truncated entries.
func TestIndexRebuiltDuringTruncation(t *testing.T) {
	fs, o, l := twoSegments(t, 1)
	testkit.Must(t, fs.Flip("/log/"+segmentName(0)+indexSuffix, 4*recSize+1, 1)) // the mark: the truncation needs none
	cut := make(chan error, 1)
	begun := false
	fs.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpRename && strings.Contains(name, indexSuffix) && !begun {
			begun = true
			go func() { cut <- l.TruncateSuffix(3) }()
			select {
			case err := <-cut:
				cut <- err
			case <-time.After(50 * time.Millisecond): // it waits for this
			}
		}
		return nil
	})
	_, _, err := l.OffsetForTime(2000)
	testkit.Must(t, err)
	if !begun {
		t.Fatal("the index was not written anew")
	}
	testkit.Must(t, <-cut)
	testkit.Must(t, l.Append([]NewEntry{{Index: 3, Term: 3, Type: Noop, Data: make([]byte, 20_000)}}))
	o.FS = fs.Kill()
	l, err = Open(o)
	testkit.Must(t, err)
	if l.LastIndex() != 3 {
		t.Fatalf("the log ends at %d", l.LastIndex())
	}
}

// The power fails after a truncation into an earlier segment. The later segments do not return.
func TestRule9SegmentsBehind(t *testing.T) {
	for seed := range uint64(20) {
		fs, o, l := twoSegments(t, seed)
		testkit.Must(t, l.TruncateSuffix(4))
		o.FS = fs.Crash()
		l, err := Open(o)
		testkit.Must(t, err)
		if l.LastIndex() != 3 {
			t.Fatalf("seed %d: the log ends at %d", seed, l.LastIndex())
		}
	}
}
