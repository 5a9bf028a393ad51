package segment

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

func failEvery(failed crashfs.Op, err error) func(crashfs.Op, string) error {
	return func(op crashfs.Op, _ string) error {
		if op == failed {
			return err
		}
		return nil
	}
}

func TestJournalPacesItsFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2 * growingBytes
		o := journalOptions(crashfs.New(1))
		j, err := testJournal(&o, size)
		testkit.Must(t, err)
		defer j.Close()
		j.o.MayGrow = func() bool { return true }
		var flushes atomic.Int64
		// run fills generations at a steady rate, and returns the most flushes between two appends.
		run := func(generations uint64, logs int) (burst int64) {
			for i, end := 0, j.gen+generations; j.gen < end; i++ {
				testkit.Must(t, j.append(&journalAppend{name: fmt.Sprint(i % logs), log: countLog{&flushes}}))
				time.Sleep(time.Millisecond)
				burst = max(burst, flushes.Swap(0))
			}
			return burst
		}
		if burst := run(3, 300); burst > 2*journalFlushBurst {
			t.Errorf("%d flushes at once under a steady load", burst)
		}
		wantJournalSize(t, j, 0, journalGrowth*size)
		run(3, fewLogs-2)
		wantJournalSize(t, j, 0, size)
		wantJournalSize(t, j, 1, size)
		run(1, 300)
		j.o.MayGrow = nil
		run(2, 300) // no append is rejected
	})
}

func TestJournalTrim(t *testing.T) {
	for _, needSpace := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			j, disk := growingJournal(t, 1)
			j.Trim(true) // it has not grown
			fillGeneration(t, j, 1000)
			j.Trim(false) // it is not idle
			testkit.Must(t, j.append(noise(1)))
			if !needSpace {
				time.Sleep(journalIdle)
			}
			j.Trim(needSpace)
			j.work.Wait()
			if disk.Used() != 0 {
				t.Fatalf("%d bytes are in use", disk.Used())
			}
			_ = j.append(noise(1)) // recreates the files
			j.work.Wait()
			testkit.Must(t, j.append(noise(1)))
		})
	}
}

func TestJournalSurvivesAFailedShrink(t *testing.T) {
	j, disk := growingJournal(t, 1)
	fillGeneration(t, j, 1000)
	disk.SetHook(failEvery(crashfs.OpTruncate, syscall.ENOSPC))
	fillGeneration(t, j, 10)
	disk.SetHook(nil)
	for range 3 {
		fillGeneration(t, j, 10)
	}
	wantJournalSize(t, j, 0, growingBytes)
}

// The power fails while a file grows or shrinks, and tears the rewritten blocks. Acknowledged batches survive.
func TestRule10CrashWhileResizing(t *testing.T) {
	for seed := range uint64(60) {
		j, disk := growingJournal(t, seed)
		if kind := fmt.Sprintf("%T", j.files[0].f); kind != "*vfs.directFile" {
			t.Fatalf("the journal writes to a %s", kind)
		}
		syncs := 2 + int(seed/2)
		if seed%2 == 0 {
			syncs += growingBytes/journalAlign - 10
		} else {
			fillGeneration(t, j, 1000)
			fillGeneration(t, j, 10)
		}
		disk.CrashAt(syncs)
		const first = 1000
		next := first
		for j.append(noiseOf(next, 10+int(seed%2)*1200)) == nil {
			next++
		}
		j.work.Wait()
		logs := afterPowerLoss(t, j, disk)
		for i := first; i < next; i++ {
			if len(logs[fmt.Sprint(i)]) != 1 {
				t.Fatalf("seed %d: record %d is lost", seed, i)
			}
		}
	}
}

// Deleted records stay in the journal until it is overwritten or removed.
func TestJournalThatIsNotOverwrittenIsRemoved(t *testing.T) {
	for name, trickle := range map[string]bool{"idle": false, "slow": true} {
		synctest.Test(t, func(t *testing.T) {
			j, disk := growingJournal(t, 1)
			testkit.Must(t, j.append(noise(1)))
			for began := time.Now(); trickle && time.Since(began) < journalSlow; {
				j.Trim(false)
				time.Sleep(journalIdle - time.Second)
				testkit.Must(t, j.append(noise(1)))
			}
			if !trickle {
				time.Sleep(journalIdle)
			}

			j.Trim(false)
			j.work.Wait()
			if disk.Used() != 0 {
				t.Errorf("the %s journal still uses %d bytes, want none", name, disk.Used())
			}
		})
	}
}

func TestJournalErasesWhatAShorterGenerationLeaves(t *testing.T) {
	j, disk := growingJournal(t, 1)
	const secret = "deleted record"
	for gen := j.gen; j.gen == gen; {
		testkit.Must(t, j.append(&journalAppend{name: "a", data: [][]byte{[]byte(secret)}, size: len(secret)}))
	}

	// Large batches leave the end of each file unused.
	for end := j.gen + 3; j.gen < end; {
		j.hurry()
		j.work.Wait()
		testkit.Must(t, j.append(noise(growingBytes/3)))
	}
	j.work.Wait()
	for i := range j.files {
		content, err := vfs.ReadFile(disk, j.path(i), journalGrowth*growingBytes)
		testkit.Must(t, err)
		if at := bytes.Index(content, []byte(secret)); at >= 0 {
			t.Errorf("file %d still has a record of an earlier generation at byte %d", i, at)
		}
	}
}
