package segment

import (
	"errors"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

const cacheTestBatch = 512 << 10

// cachedLog returns a log of 24 MiB on the real disk, all of which is in the page cache.
func cachedLog(t *testing.T) *Log {
	t.Helper()
	l, err := Open(Options{Dir: t.TempDir(), Logger: quiet()})
	testkit.Must(t, err)
	t.Cleanup(l.Abandon)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
	if vfs.Uncache(l.file.f, 0, 1<<20); !vfs.Uncached(l.file.f, 0) {
		t.Skip("the temporary directory ignores advice about the page cache")
	}
	var entries []NewEntry
	for i := range uint64(48) {
		data := makeBatch(1, 1, make([]byte, cacheTestBatch))
		entries = append(entries, NewEntry{Index: 2 + i, Term: 1, Type: Batch, Data: data})
	}
	testkit.Must(t, l.Append(entries))
	return l
}

// consume reads batches one at a time, and sends them nowhere.
func consume(t *testing.T, l *Log, from, to int64) {
	t.Helper()
	for offset := from; offset < to; offset++ {
		ranges, err := l.ReadOffsets(offset, to, 1, true)
		testkit.Must(t, err)
		readRange(t, ranges[0])
	}
}

// dropped reports whether the log has removed a position from the page cache. Unlike the kernel's view, that does not
// depend on the machine's free memory.
func dropped(l *Log, pos int64) bool {
	k := &l.active().checked
	return !k.covers(pos, pos+1, k.since)
}

func TestUnreadEntriesLeaveThePageCache(t *testing.T) {
	l := cachedLog(t)
	l.Uncache(17)
	if !vfs.Uncached(l.file.f, 3<<20) || dropped(l, 9<<20) {
		t.Fatal("not exactly the first 8 MiB were dropped")
	}
	consume(t, l, 0, 1)
	if l.Uncache(49); dropped(l, 12<<20) {
		t.Fatal("a log with a reader was dropped")
	}
}

func TestRule11UncachedEntriesAreVerifiedAgain(t *testing.T) {
	l := cachedLog(t)
	l.Uncache(17)
	_, err := l.file.f.WriteAt([]byte{1}, cacheTestBatch/2)
	testkit.Must(t, err)
	if _, err := l.ReadOffsets(0, 1, 1, true); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("a batch that the disk has changed was read with %v", err)
	}
}

func TestOnlyAReaderOfTheDiskDropsWhatItHasRead(t *testing.T) {
	l := cachedLog(t)
	if consume(t, l, 0, 48); dropped(l, 3<<20) {
		t.Fatal("a cached backlog was dropped")
	}
	vfs.Uncache(l.file.f, 12<<20, 32<<20)
	if consume(t, l, 0, 16); !dropped(l, 5<<20) || dropped(l, 7<<20) {
		t.Fatal("not exactly the bytes well behind the reader were dropped")
	}
}

func TestReadersThatTakeTurnsLeaveNothingBehind(t *testing.T) {
	for _, segment := range []int64{0, 1000} {
		var b backlogReader
		for turn := range int64(10) {
			now := time.Unix(turn, 0)
			for at := turn * 5 << 20; at < (turn+1)*5<<20; at += 1 << 20 {
				if behind, ok := b.advance(segment, span{at + 10<<20, at + 11<<20}, now); ok && turn >= 2 {
					t.Fatalf("the faster reader left %v behind in turn %d", behind, turn)
				}
			}
			b.advance(0, span{turn << 20, (turn + 1) << 20}, now)
		}
	}
}

// Linux would start to write such pages, and could not drop them.
func TestJournaledEntriesStayCachedUntilTheirFileIsSynced(t *testing.T) {
	o := journalOptions(crashfs.New(1))
	_, err := testJournal(&o, 1<<20)
	testkit.Must(t, err)
	l, err := Open(o)
	testkit.Must(t, err)
	for n := range uint64(20) {
		testkit.Must(t, l.Append([]NewEntry{{Index: n + 1, Term: 1, Type: Noop, Data: make([]byte, 20<<10)}}))
	}
	if l.Uncache(20); dropped(l, 1<<10) {
		t.Fatal("dropped before the sync")
	}
	testkit.Must(t, l.flushJournaled())
	if l.Uncache(20); !dropped(l, 1<<10) {
		t.Fatal("not dropped after the sync")
	}
}
