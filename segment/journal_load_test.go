package segment

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

func noiseOf(log, size int) *journalAppend {
	a := noise(size)
	a.name = fmt.Sprint(log)
	return a
}

// afterPowerLoss returns the records that the journal has after a power loss.
func afterPowerLoss(t *testing.T, j *Journal, disk *crashfs.FS) map[string][]replayed {
	t.Helper()
	again := &Journal{o: j.o}
	again.o.FS = disk.Crash()
	logs, err := again.read()
	testkit.Must(t, err)
	return logs
}

// Appends and truncations that do not fit into the next batch wait for a later one.
func TestJournalQueuesRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New(1)
		o := journalOptions(disk)
		j, err := testJournal(&o, 4*journalBatch)
		testkit.Must(t, err)
		testkit.Must(t, j.append(noise(1)))
		resume := make(chan struct{})
		disk.SetHook(func(crashfs.Op, string) error { <-resume; return nil })
		const logs = 9
		results := make(chan error)
		for i := range logs { // one is being written, and the others fill two batches to the last byte
			go func() { results <- j.append(noiseOf(i, (journalBatch-journalHead)/4-journalRecord-1)) }()
			synctest.Wait()
		}
		go func() { results <- j.forget("noise") }()
		synctest.Wait()
		close(resume)
		for range logs + 1 {
			testkit.Must(t, <-results)
		}
		if got := afterPowerLoss(t, j, disk); len(got) != logs || got["noise"] != nil || j.syncs.Load() != 5 {
			t.Fatalf("%d logs after %d syncs", len(got), j.syncs.Load())
		}
	})
}

// Appends that are runnable together share syncs, even if the disk takes no time.
func TestJournalGathersABurst(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	o := journalOptions(crashfs.New(1))
	j, err := testJournal(&o, 256<<10)
	testkit.Must(t, err)
	var wg sync.WaitGroup
	for i := range 100 {
		wg.Go(func() { _ = j.append(noiseOf(i, 10)) })
	}
	wg.Wait()
	if st := o.Sync.Stats(); st.Journaled != 100 || st.JournalSyncs > 25 {
		t.Fatalf("%+v", st)
	}
}

const growingBytes = 64 << 10

func growingJournal(t *testing.T, seed uint64) (*Journal, *crashfs.FS) {
	t.Helper()
	disk := crashfs.New(seed)
	o := journalOptions(disk)
	j, err := testJournal(&o, growingBytes)
	testkit.Must(t, err)
	j.o.MayGrow = func() bool { return true }
	return j, disk
}

// fillGeneration appends to the given number of logs in turn until the journal switches files, and returns the count.
func fillGeneration(t *testing.T, j *Journal, logs int) (appends int) {
	t.Helper()
	for gen := j.gen; j.gen == gen; appends++ {
		testkit.Must(t, j.append(noiseOf(appends%logs, 10)))
	}
	j.hurry()
	j.work.Wait()
	return appends
}

func wantJournalSize(t *testing.T, j *Journal, file int, want int64) {
	t.Helper()
	if size, err := j.files[file].f.Size(); err != nil || size != want {
		t.Fatalf("file %d has %d bytes, want %d: %v", file, size, want, err)
	}
}

func TestJournalSizeFollowsTheLoad(t *testing.T) {
	t.Run("many logs", func(t *testing.T) {
		j, disk := growingJournal(t, 1)
		appends := fillGeneration(t, j, 1000)
		wantJournalSize(t, j, 0, journalGrowth*growingBytes)
		if got := len(afterPowerLoss(t, j, disk)); got != appends {
			t.Fatalf("%d of %d records", got, appends)
		}
	})
	t.Run("few logs again", func(t *testing.T) {
		j, _ := growingJournal(t, 1)
		fillGeneration(t, j, 1000)
		fillGeneration(t, j, 10)
		wantJournalSize(t, j, 0, journalGrowth*growingBytes-growingBytes/shrinkSteps)
		fillGeneration(t, j, 10)
		wantJournalSize(t, j, 0, growingBytes)
		wantJournalSize(t, j, 1, growingBytes)
	})
	t.Run("slow flush", func(t *testing.T) {
		j, _ := growingJournal(t, 1)
		slow := make(slowLog)
		err := j.append(&journalAppend{name: "slow", log: slow})
		for err == nil {
			err = j.append(noise(3000))
		}
		close(slow)
		j.work.Wait()
		wantJournalSize(t, j, 1, journalGrowth*growingBytes)
	})
	t.Run("not allowed", func(t *testing.T) {
		j, _ := growingJournal(t, 1)
		j.o.MayGrow = func() bool { return false }
		fillGeneration(t, j, 1000)
		wantJournalSize(t, j, 0, growingBytes)
	})
	t.Run("full disk", func(t *testing.T) {
		j, disk := growingJournal(t, 1)
		disk.SetSpace(2 * growingBytes)
		fillGeneration(t, j, 1000)
		wantJournalSize(t, j, 0, growingBytes)
	})
}

// The power fails at each step of reusing a grown file. The journal is never corrupt.
func TestRule10ShrinksAfterTheSwitch(t *testing.T) {
	for seed := range uint64(24) {
		j, disk := growingJournal(t, seed)
		fillGeneration(t, j, 1000)
		var steps atomic.Uint64
		disk.SetHook(func(_ crashfs.Op, name string) error {
			if name == j.path(0) && steps.Add(1) > seed%6 {
				disk.Kill()
				return syscall.EIO
			}
			return nil
		})
		for err := error(nil); err == nil; {
			err = j.append(noise(3000))
		}
		j.work.Wait()
		disk.SetHook(nil)
		afterPowerLoss(t, j, disk)
	}
}

func TestReplayJoinsAdjacentRecords(t *testing.T) {
	disk := crashfs.New(1)
	o, _, _ := fiveJournaled(t, disk, 100)
	disk = disk.Crash()
	writes := 0
	disk.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpWrite && strings.HasSuffix(name, logSuffix) {
			writes++
		}
		return nil
	})
	o.FS = disk
	if _, err := testJournal(&o, 8<<10); err != nil || writes != 1 {
		t.Fatalf("%d writes: %v", writes, err)
	}
}

// A record that changes between the scan and its use is not written to a segment.
func TestReplayVerifiesItsSecondRead(t *testing.T) {
	disk := crashfs.New(1)
	_, j, _ := fiveJournaled(t, disk, 100)
	scans, err := j.scan()
	testkit.Must(t, err)
	defer closeScans(scans)
	logs, err := j.parse(scans)
	testkit.Must(t, err)
	testkit.Must(t, disk.Flip(j.path(0), logs["log"][2].at, 1))
	if err := j.replayLog("log", logs["log"]); err == nil {
		t.Fatal("the changed record was replayed")
	}
}

// On a real disk, writes bypass the page cache and reads do not. Each read sees all records, over several generations.
func TestJournalOnTheRealDisk(t *testing.T) {
	root := t.TempDir()
	o := JournalOptions{FS: vfs.OS(), Dir: filepath.Join(root, "journal"), Root: root, Bytes: 30_000, Logger: quiet()}
	j, err := OpenJournal(o)
	testkit.Must(t, err)
	testkit.Must(t, j.prepare())
	for i := range 40 {
		testkit.Must(t, j.append(noiseOf(i, i*150)))
		j.work.Wait()
		logs, err := j.read()
		testkit.Must(t, err)
		for k := max(0, i-3); k <= i; k++ {
			if len(logs[fmt.Sprint(k)]) != 1 {
				t.Fatalf("record %d is missing after record %d", k, i)
			}
		}
	}
	testkit.Must(t, j.Close())
}

func TestRule10ReplaysUnlessClosedCleanly(t *testing.T) {
	for _, failure := range []error{nil, syscall.EIO} {
		disk := crashfs.New(1)
		o, j, l := fiveJournaled(t, disk, 100)
		disk.SetHook(failEvery(crashfs.OpSync, failure))
		_ = l.Close()
		var scanned atomic.Bool
		disk.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpOpen && name == j.path(0) {
				scanned.Store(true)
			}
			return nil
		})
		_, err := Open(o)
		testkit.Must(t, err)
		o.FS, o.BootID = disk.Crash(), "boot-2"
		l, err = startLog(&o, true)
		testkit.Must(t, err)
		if scanned.Load() != (failure != nil) || l.LastIndex() != 5 {
			t.Errorf("failure %v: scanned %v, %d entries", failure, scanned.Load(), l.LastIndex())
		}
	}
}

func TestJournalIndexesOnlyTheNamedLogs(t *testing.T) {
	j, _ := growingJournal(t, 1)
	fillGeneration(t, j, 10)
	scans, err := j.scan("3")
	testkit.Must(t, err)
	defer closeScans(scans)
	if logs := scans[0].logs; len(logs) != 1 || logs["3"] == nil {
		t.Fatalf("%d logs are indexed", len(logs))
	}
}
