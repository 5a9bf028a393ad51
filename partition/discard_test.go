package partition

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// Stopping a replica that is about to be deleted writes nothing. If its directory remains, it looks as after kill -9.
func TestDiscardWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disk := newTestCluster(t, 1), crashfs.New(1)
		c.fs = func(*member) vfs.FS { return disk }
		c.startAll()
		m := c.leader()
		for range 5 {
			c.append(m, batch(2, -1, 0, 0, "a"))
		}
		want := values(t, m.p)
		syncs := disk.Syncs()
		m.live.Store(nil)
		m.p.Discard()
		if n := disk.Syncs() - syncs; n > 0 {
			t.Errorf("it took %d syncs", n)
		}
		if err := m.p.Close(); err != nil {
			t.Errorf("Close afterwards: %v", err)
		}
		disk = disk.Crash()
		c.start(m)
		if rec := m.p.log.Recovery(); rec.Clean {
			t.Error("the log passes for one that was closed")
		}
		c.leader()
		if got := values(t, m.p); !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
		c.stopAll()
	})
}
