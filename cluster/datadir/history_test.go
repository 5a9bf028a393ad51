package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

func TestRule28CopyLacksTheMarksOfItsOriginal(t *testing.T) {
	var original History
	shared := original.Advance(1)
	older := original
	sameRun, nextRun := original.Advance(1), original.Advance(2)

	// The copy's own ticks pass those of the original.
	for range 5 {
		older.Advance(3)
	}
	for mark, want := range map[Mark]bool{shared: false, sameRun: true, nextRun: true} {
		if got := older.Lacks(mark); got != want {
			t.Errorf("the copy lacks %+v: %v, want %v", mark, got, want)
		}
		if original.Lacks(mark) {
			t.Errorf("the original lacks its own mark %+v", mark)
		}
	}

	older.StartOver(sameRun.Tick)
	if renewed := older.Advance(4); older.Lacks(nextRun) || !original.Lacks(renewed) {
		t.Errorf("the history has started over as %+v, want that it is newer than %+v", older, nextRun)
	}
}

func TestHistoryIsLimitedWithoutAccusingItself(t *testing.T) {
	var h History
	first := h.Advance(0)
	for i := range uint64(2 * maxSightings) {
		h.Advance(i + 1)
		h.Sight(Sighting{Node: int32(i), Disk: 2 * i})
		h.Sight(Sighting{Node: -1, Disk: 2*i + 1})
	}
	if h.Lacks(first) {
		t.Error("the disk lacks a mark that it has only forgotten")
	}
	if runs, seen, ofOne := len(h.Runs), len(h.Seen), len(h.Of(-1)); runs != maxRuns || seen > maxSightings ||
		ofOne != maxDisksOfNode {
		t.Errorf("there are %d runs and %d sightings, %d of one broker; want the limits", runs, seen, ofOne)
	}
}

func TestHistoryIsStoredWithAChecksum(t *testing.T) {
	dir := t.TempDir()
	h := History{Outdated: Outdated{Witness: 2, Tick: 7}}
	h.Sight(Sighting{Node: 2, Disk: 5, Mark: h.Advance(1)})
	testkit.Must(t, h.Save(vfs.OS(), dir))
	if got, err := ReadHistory(vfs.OS(), dir); err != nil || !reflect.DeepEqual(got, h) {
		t.Fatalf("read %+v (%v), want %+v", got, err, h)
	}

	name := filepath.Join(dir, HistoryFile)
	content, err := os.ReadFile(name)
	testkit.Must(t, err)
	for i := range content {
		content[i] ^= 1
		testkit.Must(t, os.WriteFile(name, content, 0o600))
		if _, err := ReadHistory(vfs.OS(), dir); !errors.Is(err, ErrHistoryDamaged) {
			t.Fatalf("reading with a flipped bit in byte %d: %v, want %v", i, err, ErrHistoryDamaged)
		}
		content[i] ^= 1
	}
}

func TestRule28OnlyTwoLivesOfADiskContradictEachOther(t *testing.T) {
	var original History
	original.Advance(1)
	older, early := original, original.Show(1, 1)
	for run := range uint64(3) {
		original.Advance(run + 1)
	}
	contradict := func(a, b Sighting) bool { return a.Past.Contradicts(b.Mark) || b.Past.Contradicts(a.Mark) }
	late := original.Show(1, 1)

	// The copy's ticks are at first below those of the original, and then above them.
	for run := range uint64(maxShownRuns) {
		older.Advance(100 + run)
		if copied := older.Show(1, 1); !contradict(copied, late) || contradict(copied, early) {
			t.Fatalf("the copy shows %+v, want that it contradicts %+v, and continues %+v", copied, late, early)
		}
	}

	// A witness that has missed more runs than a sighting lists accuses nobody.
	for run := range uint64(2 * maxShownRuns) {
		if shown := original.Show(1, 1); contradict(shown, early) || contradict(shown, late) {
			t.Fatalf("the original shows %+v, want that it continues %+v and %+v", shown, early, late)
		}
		original.Advance(200 + run)
	}
}
