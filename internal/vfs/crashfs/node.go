package crashfs

import (
	"maps"
	"slices"
	"syscall"
	"time"
)

// node is a file or a directory.
type node struct {
	// For a directory. The maps are nil for a file.
	names   map[string]*node // as the process sees it
	durable map[string]*node // as of the last sync
	pending []dirOp          // changes since the last sync

	// For a file.
	data  content // as the process sees it
	disk  content // as of the last sync
	dirty sectors // sectors of data that the next sync writes
	// created is reported as the modification time.
	created time.Time
}

// dirOp sets a name in a directory, or removes the name if node is nil. Operations with the same group number survive a
// crash together or not at all.
type dirOp struct {
	name  string
	node  *node
	group int
}

func newDir() *node {
	return &node{names: make(map[string]*node), durable: make(map[string]*node)}
}

func newFile() *node { return &node{created: time.Now()} }

func (n *node) set(name string, child *node, group int) {
	if child == nil {
		delete(n.names, name)
	} else {
		n.names[name] = child
	}
	n.pending = append(n.pending, dirOp{name, child, group})
}

func (n *node) syncNames() {
	n.durable = maps.Clone(n.names)
	n.pending = nil
}

func (n *node) total() int64 {
	sum := n.data.size
	for _, c := range n.names {
		sum += c.total()
	}
	return sum
}

func (n *node) mark(from, to int64) {
	n.dirty.add(from/Sector, (to+Sector-1)/Sector)
}

// resize sets the size; new bytes are zeros, and dirty.
func (n *node) resize(w *world, size int64) {
	old := n.data.size
	n.data.resize(size)
	n.mark(min(old, size), max(old, size))
	w.used += size - old
}

// room returns the largest size to which the file can grow.
func (n *node) room(w *world) int64 {
	if w.space < 0 {
		return 1 << 62
	}
	return max(w.space-w.used, 0) + n.data.size
}

func (n *node) write(w *world, p []byte, off int64) (int, error) {
	var err error
	if end := off + int64(len(p)); end > n.data.size {
		if room := n.room(w); end > room {
			err = syscall.ENOSPC
			end = max(min(end, room), off)
			p = p[:end-off]
		}
		if len(p) > 0 && end > n.data.size {
			n.resize(w, end)
		}
	}
	if len(p) > 0 {
		n.data.writeAt(p, off)
		n.mark(off, off+int64(len(p)))
	}
	return len(p), err
}

// sync writes the dirty sectors and the size to the disk.
func (n *node) sync() {
	n.disk.resize(n.data.size)
	n.dirty.each(func(s int64) { n.disk.put(&n.data, s) })
	clear(n.dirty)
}

// loseDirty simulates a failed sync: each dirty sector is written, marked clean without being written, or left dirty.
func (w *world) loseDirty(name string) {
	n, err := w.find(name)
	if err != nil || n.names != nil {
		return
	}
	n.dirty.each(func(s int64) {
		switch w.rng.IntN(3) {
		case 0:
			n.disk.put(&n.data, s)
			n.dirty.remove(s)
		case 1:
			n.dirty.remove(s)
		}
	})
}

// survive returns what remains of n on disk after a power loss.
func (w *world) survive(n *node, seen map[*node]*node) *node {
	if s := seen[n]; s != nil {
		return s
	}
	if n.names == nil {
		s := w.surviveFile(n)
		seen[n] = s
		return s
	}
	s := newDir()
	seen[n] = s
	names := maps.Clone(n.durable)
	keep := w.chooser()
	groups := map[int]bool{}
	for _, op := range n.pending {
		k, ok := groups[op.group]
		if !ok {
			k = keep()
			groups[op.group] = k
		}
		switch {
		case !k:
		case op.node == nil:
			delete(names, op.name)
		default:
			names[op.name] = op.node
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) { // sorted, so that a seed is reproducible
		s.names[name] = w.survive(names[name], seen)
	}
	s.durable = maps.Clone(s.names)
	return s
}

// chooser returns a function that decides whether each successive item survives. It keeps all items, none, a prefix or
// a random subset.
func (w *world) chooser() func() bool {
	switch w.rng.IntN(5) {
	case 0:
		return func() bool { return true }
	case 1:
		return func() bool { return false }
	case 2:
		alive := true
		return func() bool {
			alive = alive && w.rng.IntN(3) > 0
			return alive
		}
	}
	return func() bool { return w.rng.IntN(2) == 0 }
}

func (w *world) surviveFile(n *node) *node {
	size := n.disk.size
	switch now := n.data.size; w.rng.IntN(3) {
	case 0:
	case 1:
		size = now
	default:
		lo, hi := min(size, now), max(size, now)
		size = lo + w.rng.Int64N(hi-lo+1)
	}
	s := &node{created: n.created}
	s.disk = n.disk.clone()
	s.disk.resize(size)
	keep := w.chooser()
	n.dirty.each(func(i int64) {
		if i*Sector < size && keep() {
			s.disk.put(&n.data, i)
		}
	})
	s.data = s.disk.clone()
	return s
}
