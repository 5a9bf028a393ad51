package segment

import (
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// If the second reader stopped the simulated clock while it waits for the first one, this test would never end.
func TestReadersWaitForASlowOpenInSimulatedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, s := crashfs.New(1), &seg{dir: "/log"}
		testkit.Must(t, disk.MkdirAll(s.dir, 0o755))
		f, err := disk.OpenFile(s.logPath(), os.O_CREATE|os.O_RDWR, 0o644)
		testkit.Must(t, err)
		testkit.Must(t, f.Close())
		disk.SetHook(func(crashfs.Op, string) error {
			time.Sleep(time.Second)
			return nil
		})
		var readers sync.WaitGroup
		for range 2 {
			readers.Go(func() {
				if _, err := s.pin(disk); err != nil {
					t.Error(err)
				}
			})
		}
		readers.Wait()
		if s.refs != 2 {
			t.Errorf("the file has %d references, want 2", s.refs)
		}
	})
}
