package segment

import (
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// Whichever writes of the state file have failed, a change that it allows is safe after a power loss:
//   - before an append, the file on disk is not clean, and says whether the append is synced;
//   - before a truncation, the file on disk is not clean, and does not cover the removed entries.
func TestStateFileIsRightBeforeTheLogChanges(t *testing.T) {
	faults := []crashfs.Op{crashfs.OpWrite, crashfs.OpSync, crashfs.OpRename, crashfs.OpSyncDir}
	for seed := range uint64(300) {
		rnd, disk := rand.New(rand.NewPCG(seed, 0)), crashfs.New(seed)
		f := &stateFile{env: testEnv(t, disk)}
		for range rnd.IntN(8) {
			if rnd.IntN(3) == 0 {
				failOnce(disk, faults[rnd.IntN(len(faults))], syscall.EIO)
			}
			st := &state{nextIndex: 1 + rnd.Uint64N(10)}
			switch rnd.IntN(4) {
			case 0:
				_ = f.saveClean(st)
			case 1:
				_ = f.save(st)
			default:
				_ = f.markUnclean(st, rnd.IntN(2) == 0)
			}
			disk.SetHook(nil)
		}

		found, _, err := (&stateFile{env: testEnv(t, disk.Crash())}).read()
		testkit.Must(t, err)
		if found == nil {
			found = &state{}
		}
		clean, unsynced := found.flags&stateClean != 0, found.flags&stateUnsynced != 0
		for _, fsync := range []bool{true, false} {
			if f.allowsAppend(fsync, true) && (clean || unsynced == fsync) {
				t.Errorf("seed %d: an append with fsync %t is allowed, but the file has flags %b",
					seed, fsync, found.flags)
			}
		}
		if first := 1 + rnd.Uint64N(10); f.allowsTruncation(first) && (clean || found.nextIndex > first) {
			t.Errorf("seed %d: a truncation at %d is allowed, but the file has flags %b and next index %d",
				seed, first, found.flags, found.nextIndex)
		}
	}
}

func TestStateFileChecksChangesOfACleanLog(t *testing.T) {
	f := &stateFile{env: testEnv(t, crashfs.New(1))}
	testkit.Must(t, f.saveClean(&state{nextIndex: 5}))
	mustViolate(t, "an append to a clean log", func() { f.checkAppend(true) })
	mustViolate(t, "a truncation of a clean log", func() { f.checkTruncation(5) })

	testkit.Must(t, f.markUnclean(&state{nextIndex: 5}, true))
	f.checkAppend(true)
	f.checkTruncation(5)
	mustViolate(t, "an unsynced append that is not announced", func() { f.checkAppend(false) })
	mustViolate(t, "a truncation of covered entries", func() { f.checkTruncation(4) })
}
