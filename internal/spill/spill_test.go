package spill

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

func TestFileReturnsItsBytesAndLeavesNothing(t *testing.T) {
	var d Dir
	path := filepath.Join(t.TempDir(), "missing")
	d.Use(vfs.OS(), path)
	f, err := d.Write([]byte("0123456789"))
	testkit.Must(t, err)

	part := make([]byte, 4)
	testkit.Must(t, f.Read(part, 6))
	if string(part) != "6789" || d.Bytes() != 10 {
		t.Errorf("read %q of %d bytes, want \"6789\" of 10", part, d.Bytes())
	}
	if f.Read(part, 7) == nil {
		t.Error("a read beyond the end has succeeded, want an error")
	}

	f.Remove()
	if left, _ := os.ReadDir(path); len(left) != 0 || d.Bytes() != 0 {
		t.Errorf("%d files with %d bytes are left, want none", len(left), d.Bytes())
	}
}

// smallDisk has 100 bytes, of which only a Dir takes any.
type smallDisk struct {
	vfs.FS
	d *Dir
}

func (s smallDisk) Free(string) (free, total uint64, err error) {
	return uint64(100 - s.d.Bytes()), 100, nil
}

func TestFilesLeaveHalfOfTheDisk(t *testing.T) {
	var d Dir
	d.Use(smallDisk{vfs.OS(), &d}, t.TempDir())

	var err error
	for err == nil {
		_, err = d.Write(make([]byte, 10))
	}
	if !errors.Is(err, errNoSpace) || d.Bytes() != 50 {
		t.Errorf("the writes have ended with %v at %d bytes, want a lack of space at 50", err, d.Bytes())
	}
}
