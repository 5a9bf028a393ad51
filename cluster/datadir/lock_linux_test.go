package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A program that embeds a broker may start a process at any time. That process briefly has a copy of each descriptor.
func TestReleaseUnlocksWhileTheDescriptorHasACopy(t *testing.T) {
	dir := t.TempDir()
	held, err := Lock(dir)
	testkit.Must(t, err)
	self, err := procfs.Self()
	testkit.Must(t, err)
	descriptors, err := self.FileDescriptors()
	testkit.Must(t, err)
	copies := 0
	for _, fd := range descriptors {
		if file, _ := os.Readlink(fmt.Sprint("/proc/self/fd/", fd)); file == filepath.Join(dir, LockFile) {
			inherited, err := unix.Dup(int(fd))
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, unix.Close(inherited)) })
			copies++
		}
	}
	if copies == 0 {
		t.Fatal("the process has no descriptor of the lock file, want one to copy")
	}
	held.Release()

	held, err = Lock(dir)
	testkit.Must(t, err)
	held.Release()
}
