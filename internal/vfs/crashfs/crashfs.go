// Package crashfs is an in-memory file system that simulates power loss. A crash keeps everything that was synced and a
// random part of the rest: 512-byte sectors, file sizes, and created, renamed or removed names. It can also inject
// errors.
//
// The model is harsher than most real file systems. A synced file is lost unless its directory was synced too, and
// unsynced sectors and names survive in any order. After a failed sync, some dirty sectors are marked clean without
// having reached the disk: reads still return them, but no later sync writes them.
//
//	fs := crashfs.New(seed)
//	fs.CrashAt(7)              // power fails just before the 7th sync
//	... work until ErrCrashed ...
//	fs = fs.Crash()            // what survived on disk
package crashfs

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// Sector is the size of an atomic disk write.
const Sector = 512

// ErrCrashed is returned by every operation on an FS and its files after a power loss or a kill.
var ErrCrashed = errors.New("crashfs: crashed")

// ErrLie, returned by a hook, makes a sync report success without making anything durable.
var ErrLie = errors.New("crashfs: a sync that lies")

// Op names an operation for a hook.
type Op string

// The operations that a hook sees.
const (
	OpOpen     Op = "open"
	OpRead     Op = "read"
	OpWrite    Op = "write"
	OpTruncate Op = "truncate"
	OpAllocate Op = "allocate"
	OpSync     Op = "sync"
	OpSyncDir  Op = "syncdir"
	OpRename   Op = "rename"
	OpRemove   Op = "remove"
)

// FS is the file system as one process sees it, from its start until a crash or kill. It implements vfs.FS and is safe
// for concurrent use. Relative names are resolved from the root.
type FS struct {
	w    *world
	dead bool // guarded by w.mu
}

var _ vfs.FS = (*FS)(nil)

// world is the state that survives a killed process: the page cache and the disk.
type world struct {
	mu      sync.Mutex
	rng     *rand.Rand
	root    *node
	syncs   int
	crashAt int
	crashed bool
	hook    func(op Op, name string) error
	space   int64 // capacity in bytes; -1 for unlimited
	used    int64
	group   int // the last dirOp.group that was assigned
}

// New returns an empty file system. seed determines what a crash loses.
func New(seed uint64) *FS {
	return &FS{w: newWorld(rand.New(rand.NewPCG(seed, seed^0x9e3779b97f4a7c15)), newDir())}
}

func newWorld(rng *rand.Rand, root *node) *world {
	return &world{rng: rng, root: root, space: -1}
}

// Syncs returns the number of file and directory syncs since New or the last Crash.
func (f *FS) Syncs() int {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	return f.w.syncs
}

// CrashAt schedules a power loss just before the n-th sync from now (1 is the next). 0 cancels it.
func (f *FS) CrashAt(n int) {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	f.w.crashAt = 0
	if n > 0 {
		f.w.crashAt = f.w.syncs + n
	}
}

// Crashed reports whether the power loss that CrashAt scheduled has happened.
func (f *FS) Crashed() bool {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	return f.w.crashed
}

// SetHook installs a function that is called, with no lock held, before each operation. If it returns an error, such as
// syscall.EIO, the operation fails with that error. nil removes the hook.
func (f *FS) SetHook(hook func(op Op, name string) error) {
	f.w.mu.Lock()
	f.w.hook = hook
	f.w.mu.Unlock()
}

// SetSpace limits the total size of all files. Operations that exceed it fail with ENOSPC; a write first stores what
// fits. A negative value removes the limit.
func (f *FS) SetSpace(bytes int64) {
	f.w.mu.Lock()
	f.w.space = bytes
	f.w.mu.Unlock()
}

// Used is the sum of the files' sizes.
func (f *FS) Used() int64 {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	return f.w.used
}

// Crash simulates a power loss: f and its files stop working, and the result holds what survived on disk. Each further
// call returns another possible outcome.
func (f *FS) Crash() *FS {
	w := f.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.crashed, f.dead = true, true
	next := newWorld(rand.New(rand.NewPCG(w.rng.Uint64(), w.rng.Uint64())), nil)
	next.root = w.survive(w.root, map[*node]*node{})
	next.used = next.root.total()
	return &FS{w: next}
}

// Kill simulates kill -9: f and its files stop working, but the page cache survives, and unsynced data stays unsynced.
func (f *FS) Kill() *FS {
	w := f.w
	w.mu.Lock()
	defer w.mu.Unlock()
	f.dead = true
	return &FS{w: w}
}

// Flip inverts bits of a byte of a file, on the disk and in the cache.
func (f *FS) Flip(name string, off int64, mask byte) error {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	n, err := f.w.find(name)
	if err != nil {
		return err
	}
	if off >= n.data.size {
		return syscall.EINVAL
	}
	n.data.own(off)[0] ^= mask
	if off < n.disk.size {
		n.disk.own(off)[0] ^= mask
	}
	return nil
}

// enter begins every operation. If it returns nil, w.mu is held.
func (f *FS) enter(op Op, name string) error {
	w := f.w
	w.mu.Lock()
	hook := w.hook
	if f.dead || w.crashed {
		w.mu.Unlock()
		return ErrCrashed
	}
	if hook != nil {
		w.mu.Unlock()
		err := hook(op, name)
		w.mu.Lock()
		if err != nil {
			if op == OpSync && !errors.Is(err, ErrLie) {
				w.loseDirty(name)
			}
			w.mu.Unlock()
			return &fs.PathError{Op: string(op), Path: name, Err: err}
		}
		if f.dead || w.crashed {
			w.mu.Unlock()
			return ErrCrashed
		}
	}
	return nil
}

// syncPoint counts a sync. It returns false if the power fails at this point.
func (w *world) syncPoint() bool {
	w.syncs++
	if w.crashAt != 0 && w.syncs >= w.crashAt {
		w.crashed = true
	}
	return !w.crashed
}

func split(name string) []string {
	name = strings.Trim(filepath.ToSlash(filepath.Clean("/"+name)), "/")
	if name == "" || name == "." {
		return nil
	}
	return strings.Split(name, "/")
}

func (w *world) find(name string) (*node, error) {
	n := w.root
	for _, part := range split(name) {
		if n.names == nil {
			return nil, syscall.ENOTDIR
		}
		if n = n.names[part]; n == nil {
			return nil, syscall.ENOENT
		}
	}
	return n, nil
}

// parent returns the directory that contains name, and the base name.
func (w *world) parent(name string) (*node, string, error) {
	parts := split(name)
	if len(parts) == 0 {
		return nil, "", syscall.EINVAL
	}
	n, err := w.find(strings.Join(parts[:len(parts)-1], "/"))
	if err == nil && n.names == nil {
		err = syscall.ENOTDIR
	}
	return n, parts[len(parts)-1], err
}
