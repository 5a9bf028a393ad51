//go:build linux

package segment

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

func vfsFile(t *testing.T, name string) vfs.File {
	t.Helper()
	f, err := vfs.OS().OpenFile(name, os.O_RDWR, 0)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// A segment file that was cut to nothing has no header, whatever its size was.
func TestEmptiedFileHasNoHeader(t *testing.T) {
	name := filepath.Join(t.TempDir(), "log")
	testkit.Must(t, os.WriteFile(name, nil, 0o644))
	if _, err := (&tail{f: vfsFile(t, name), size: 100, read: new(int64)}).header(); !errors.Is(err, errBadFrame) {
		t.Fatal(err)
	}
}

// A record may end in zeros for which the file system keeps no blocks, as on ZFS or after a sparse copy. The log still
// includes that record.
func TestRecordEndsInHole(t *testing.T) {
	o := Options{Dir: filepath.Join(t.TempDir(), "log"), Logger: quiet(), BootID: "boot-1", Config: func() Config { return Config{Fsync: true} }}
	l, err := Open(o)
	testkit.Must(t, err)
	const size = 200 << 10
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Batch, Data: makeBatch(1, 1000, make([]byte, size))}}))
	name, end := l.active().logPath(), l.active().size
	l.Abandon()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	testkit.Must(t, err)
	defer f.Close()
	const from = 64 << 10
	testkit.Must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, from, 1<<30))
	if at, err := unix.Seek(int(f.Fd()), from, unix.SEEK_DATA); err != unix.ENXIO {
		t.Skipf("the file system here tells of no holes: data at %d of %d, %v", at, end, err)
	}
	// It is read in large pieces also where it is a hole.
	v := tail{f: vfsFile(t, name), size: end, hole: end - from, read: new(int64)}
	if _, err := v.view(from+1, 1); err != nil || len(v.have) < size/2 {
		t.Fatalf("%d bytes at once, %v", len(v.have), err)
	}
	l, err = Open(o)
	testkit.Must(t, err)
	if l.LastIndex() != 1 || l.Recovery().TornBytes > 0 {
		t.Fatalf("the log ends at %d, %d bytes were cut", l.LastIndex(), l.Recovery().TornBytes)
	}
	testkit.Must(t, l.Close())
}
