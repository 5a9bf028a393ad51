package segment

import (
	"math/rand/v2"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// recoverParts runs a recovery on parts that belong to no Log.
func recoverParts(t *testing.T, disk *crashfs.FS, boot string) *recovery {
	t.Helper()
	e, v := testEnv(t, disk), &view{}
	e.o.BootID = boot
	v.init(e.o.Now, false)
	rc := &recovery{env: e, view: v, index: &indexWriter{env: e, view: v}, state: &stateFile{env: e}}
	testkit.Must(t, rc.run())
	return rc
}

// After a process was killed with entries that it had not synced:
//   - the recovery finds all entries, and reports how the log was written;
//   - these entries are durable, so a recovery after a power loss finds the same.
func TestRecoveryMakesWhatItFindsDurable(t *testing.T) {
	for seed := range uint64(50) {
		rnd, disk := rand.New(rand.NewPCG(seed, 0)), crashfs.New(seed)
		o := journalOptions(disk)
		o.Config = func() Config { return Config{SegmentBytes: 4000, IndexIntervalBytes: 150} }
		l, err := Open(o)
		testkit.Must(t, err)
		testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
		for i := range rnd.Uint64N(30) {
			data := makeBatch(1+rnd.IntN(3), 1, payloadOf(i, rnd.IntN(900)))
			testkit.Must(t, l.Append([]NewEntry{{Index: 2 + i, Term: 1, Type: Batch, Data: data}}))
		}
		want := l.view.next()
		disk = disk.Kill()
		l.Abandon()

		rc := recoverParts(t, disk, o.BootID)
		if got := rc.view.next(); got != want || rc.view.hasUnsynced() {
			t.Fatalf("seed %d: after a kill the log ends at %+v (unsynced: %t), want %+v and synced",
				seed, got, rc.view.hasUnsynced(), want)
		}
		if found := rc.found; found.Clean || !found.SameBoot || !found.Unsynced || found.TornBytes != 0 {
			t.Errorf("seed %d: after a kill the recovery reports %+v, want only SameBoot and Unsynced", seed, found)
		}

		if got := recoverParts(t, disk.Crash(), "next-boot").view.next(); got != want {
			t.Fatalf("seed %d: after a recovery and a power loss the log ends at %+v, want %+v", seed, got, want)
		}
	}
}
