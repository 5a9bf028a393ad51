//go:build linux

package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// Disk is one broker's data directory. The partitions' files and the broker's identity are in a crashfs, which
// simulates kills and power loss. bbolt maps its files into memory, so votes.db and the controller's directory are real
// files on tmpfs.
//
// To simulate a crash of the real files, Disk replaces every open descriptor in the directory with a read-only one,
// which also releases file locks. It then renames the directory, so that the old process's paths no longer resolve. All
// earlier writes survive, even a power loss. That is acceptable because bbolt's transactions are atomic, and
// cluster/votes tests its syncs.
type Disk struct {
	root string // the parent of the real directories
	name string

	mu   sync.Mutex
	life int
	fs   *crashfs.FS
}

// NewDisk creates an empty disk. name must be unique in root.
func NewDisk(root, name string, seed uint64) (*Disk, error) {
	d := &Disk{root: root, name: name, fs: crashfs.New(seed)}
	return d, d.format()
}

// format creates and syncs the directory for the current process.
func (d *Disk) format() error {
	if err := os.MkdirAll(d.Dir(), 0o755); err != nil {
		return err
	}
	if err := d.fs.MkdirAll(d.Dir(), 0o755); err != nil {
		return err
	}
	for dir := d.root; ; dir = filepath.Dir(dir) {
		if err := d.fs.SyncDir(dir); err != nil {
			return err
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}

// Dir returns the data directory of the current process.
func (d *Disk) Dir() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.dir()
}

func (d *Disk) dir() string { return filepath.Join(d.root, d.name+"."+strconv.Itoa(d.life)) }

// FS returns the file system of the current process.
func (d *Disk) FS() *crashfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fs
}

// Fill limits the disk's free space to the given number of bytes. -1 removes the limit.
func (d *Disk) Fill(left int64) {
	fs := d.FS()
	fs.SetSpace(-1)
	if left < 0 {
		return
	}
	fs.SetSpace(fs.Used() + left)
}

// Files lists the partitions' files that are not empty.
func (d *Disk) Files() (list []string) {
	fs := d.FS()
	var walk func(dir string)
	walk = func(dir string) {
		entries, err := fs.ReadDir(dir)
		if err != nil {
			return
		}
		for _, e := range entries {
			name := filepath.Join(dir, e.Name())
			if e.IsDir() {
				walk(name)
			} else if info, err := e.Info(); err == nil && info.Size() > 0 {
				list = append(list, name)
			}
		}
	}
	walk(filepath.Join(d.Dir(), "topics"))
	return list
}

// Flip inverts a random bit of a file, both on disk and in the page cache, and returns its byte offset.
func (d *Disk) Flip(name string, rng *rand.Rand) (off int64, err error) {
	fs := d.FS()
	info, err := fs.Stat(name)
	if err != nil || info.Size() == 0 {
		return 0, errors.Join(err, io.EOF)
	}
	off = rng.Int64N(info.Size())
	return off, fs.Flip(name, off, 1<<rng.IntN(8))
}

// FlipIn inverts a bit of the given bytes in the first segment of a replica. The argument replica names its directory.
func (d *Disk) FlipIn(replica string, content []byte) error {
	for _, name := range d.Files() {
		if filepath.Base(filepath.Dir(name)) != replica || filepath.Ext(name) != ".log" {
			continue
		}
		data, err := vfs.ReadFile(d.FS(), name, 16<<20)
		if at := bytes.Index(data, content); err == nil && at >= 0 {
			return d.FS().Flip(name, int64(at), 1)
		}
	}
	return fmt.Errorf("no segment of %s contains %q", replica, content)
}

// RemoveReplica durably removes the directory of a replica, if it exists. The broker must be down.
func (d *Disk) RemoveReplica(name string) error {
	topics := filepath.Join(d.Dir(), "topics")
	return errors.Join(d.FS().RemoveAll(filepath.Join(topics, name)), d.FS().SyncDir(topics))
}

// Kill simulates kill -9 or a power loss at this instant, and prepares the disk for the next process.
func (d *Disk) Kill(power bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if power {
		d.fs = d.fs.Crash()
	} else {
		d.fs = d.fs.Kill()
		d.fs.SetHook(nil)
	}
	if err := killDescriptors(d.dir()); err != nil {
		return err
	}
	return d.next()
}

// Next prepares the disk for the next process after a clean stop.
func (d *Disk) Next() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fs.SetHook(nil)
	return d.next()
}

// next renames the directory for the next process. The caller holds mu.
func (d *Disk) next() error {
	old := d.dir()
	d.life++
	if err := os.Rename(old, d.dir()); err != nil {
		return err
	}
	if err := d.fs.Rename(old, d.dir()); err != nil {
		return err
	}
	return d.fs.SyncDir(d.root)
}

// Wipe empties the disk. The broker must be down.
func (d *Disk) Wipe(seed uint64) error {
	if err := os.RemoveAll(d.Dir()); err != nil {
		return err
	}
	d.mu.Lock()
	d.life++
	d.fs = crashfs.New(seed)
	d.mu.Unlock()
	return d.format()
}

// killDescriptors replaces every open descriptor of a file under dir with a read-only descriptor.
func killDescriptors(dir string) error {
	null, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(null) }()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return err
	}
	for _, e := range entries {
		to, err := os.Readlink("/proc/self/fd/" + e.Name())
		if err != nil || !strings.HasPrefix(to, dir+"/") {
			continue
		}
		fd, err := strconv.Atoi(e.Name())
		if err != nil {
			return err
		}
		if err := unix.Dup3(null, fd, unix.O_CLOEXEC); err != nil {
			return fmt.Errorf("end descriptor %d of %s: %w", fd, to, err)
		}
	}
	return nil
}
