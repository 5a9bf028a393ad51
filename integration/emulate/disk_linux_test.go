package emulate

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func newFile(t *testing.T) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestDiskDelaysEveryKindOfSync(t *testing.T) {
	var disk Disk
	disk.SetSyncDelay(delay)
	available(t, disk.Start(func() error { return nil }))

	// The filter also applies to the thread that starts the processes. An invalid descriptor shows that the caller gets
	// the kernel's own result, and spares syncfs the writing of a whole file system.
	for name, c := range map[string]struct {
		sync func() error
		want error
	}{
		"fsync":     {newFile(t).Sync, nil},
		"fdatasync": {func() error { return unix.Fdatasync(-1) }, unix.EBADF},
		"syncfs":    {func() error { return unix.Syncfs(-1) }, unix.EBADF},
		"msync":     {func() error { return unix.Msync(nil, -1) }, unix.EINVAL},
	} {
		takesAtLeast(t, delay, name, func() error {
			if err := disk.Start(c.sync); !errors.Is(err, c.want) {
				t.Errorf("%s returned %v, want %v", name, err, c.want)
			}
			return nil
		})
	}
}

func TestDiskDelaysTheDescendantsOfAProcess(t *testing.T) {
	var disk Disk
	disk.SetSyncDelay(delay)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `sync "$0" && sync "$0" && true`, newFile(t).Name())
	takesAtLeast(t, 2*delay, "two syncs by the children of a shell", func() error {
		available(t, disk.Start(cmd.Start))
		return cmd.Wait()
	})
}

// If the filter reached other threads or processes, this test would not end.
func TestDiskLeavesOtherProcessesAlone(t *testing.T) {
	var disk Disk
	disk.SetSyncDelay(time.Hour)
	available(t, disk.Start(func() error { return nil }))

	f := newFile(t)
	for range 5 {
		testkit.Must(t, f.Sync())
		testkit.Must(t, exec.CommandContext(t.Context(), "sync", f.Name()).Run())
	}
}
