package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// Rule 14: produce is refused below the mark, and taken again only when there is clearly more.
func TestRule14DiskGuard(t *testing.T) { synctest.Test(t, rule14DiskGuard) } // the machine may stand still

func rule14DiskGuard(t *testing.T) {
	fs := crashfs.New(1)
	d := &Disk{fs: fs, dir: "/", minFree: func(int64) int64 { return 1000 }}
	for i, c := range []struct {
		space int64
		full  bool
	}{{1000, false}, {999, true}, {1000, true}, {1249, true}, {1250, false}, {1000, false}, {0, true}, {5000, false}} {
		fs.SetSpace(c.space)
		if _, _, err := d.Check(); err != nil || d.IsFull() != c.full {
			t.Errorf("%d: %d bytes free, full: %v, want %v (%v)", i, c.space, d.IsFull(), c.full, err)
		}
	}
	// Near the mark an append does not wait for the next look.
	fs.SetSpace(0)
	time.Sleep(2 * diskCheckTight)
	if !d.IsFull() || !d.IsTight() {
		t.Error("the disk filled up between two looks, and produce is taken")
	}
	// A follower stores what was in flight when the disk became full, and then no more.
	again := &Disk{fs: fs, dir: "/", minFree: d.minFree} // a restart
	if _, _, err := again.Check(); err != nil || !again.IsFull() || again.reserved.Load() {
		t.Errorf("a disk that was just found to be full takes nothing (%v)", err)
	}
	for age, reserved := range map[time.Duration]bool{0: false, reserveAfter: true} {
		d.fullSince.Store(time.Now().Add(-age).UnixNano())
		if _, _, err := d.Check(); err != nil || d.reserved.Load() != reserved {
			t.Errorf("full for %v: what is left is for commands: %v", age, !reserved)
		}
	}
}
