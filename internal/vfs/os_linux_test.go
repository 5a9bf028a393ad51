package vfs

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Free space is counted in fragments, not in the file system's transfer size.
func TestBlockSize(t *testing.T) {
	for _, c := range []struct {
		bsize, frsize int64
		want          uint64
	}{
		{4096, 4096, 4096},
		{1 << 20, 4096, 4096}, // virtiofs
		{4096, 0, 4096},       // a file system that reports no fragment size
	} {
		if got := blockSize(&unix.Statfs_t{Bsize: c.bsize, Frsize: c.frsize}); got != c.want {
			t.Errorf("bsize %d, frsize %d: %d, want %d", c.bsize, c.frsize, got, c.want)
		}
	}
}

// A large file is freed in steps. Data that sendfile has queued on a socket refers to the file's pages, which must stay
// intact.
func TestRemovedFileStaysWholeOnItsWay(t *testing.T) {
	const page, size = 4096, 3*freeStep + 1000
	name := filepath.Join(t.TempDir(), "large")
	if err := os.WriteFile(name, bytes.Repeat([]byte{'x'}, size), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	sent := 0
	for end := int64(size); end > 0; end -= freeStep { // pages around each place where the file may be cut
		at := end / page * page
		n, err := unix.Splice(int(f.Fd()), &at, int(w.Fd()), nil, int(min(page, size-at)), 0)
		if err != nil {
			t.Skip("no splice from files here:", err)
		}
		sent += int(n)
	}
	if err := removeAll(name); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, sent)
	if _, err := io.ReadFull(r, got); err != nil {
		t.Fatal(err)
	}
	if zeros := bytes.Count(got, []byte{0}); zeros > 0 || sent < 3*page {
		t.Errorf("%d of %d bytes are zeros", zeros, sent)
	}
}
