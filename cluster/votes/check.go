package votes

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"slices"

	bolt "go.etcd.io/bbolt"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// ErrDamaged means that the file is corrupt. The replicas whose votes it held must not vote again, and count as lost
// (safety rule 1).
var ErrDamaged = errors.New("votes: the file is damaged")

// The checked parts of a bbolt file. Numbers are in native byte order. A page begins with
//
//	id 8 | flags 2 (1 branch, 2 leaf, 4 meta, 16 free list) | count 2 | overflow 4: pages that follow and belong to it
//
// and continues with
//
//	meta       magic 4 | version 4 | page size 4 | flags 4 | root page 8 | sequence 8 | free list page 8 | pages 8
//	           | transaction 8 | FNV-64a of these 8
//	branch     count x (position 4 | key size 4 | page 8), then the keys; positions count from their element
//	leaf       count x (flags 4 (1: bucket) | position 4 | key size 4 | value size 4), then keys and values
//	free list  count x page 8
//
// A bucket's value is: root page 8 | sequence 8; with root page 0 a leaf page follows it.
const (
	pageHead   = 16
	metaHead   = 64
	elemSize   = 16
	bucketHead = 16

	flagBranch   = 1
	flagLeaf     = 2
	flagMeta     = 4
	flagFreelist = 16

	boltMagic   = 0xED0CDAED
	boltVersion = 2
	noFreelist  = 1<<64 - 1
	maxPage     = 1 << 16 // the largest page size on any machine
	maxPages    = 1 << 20
)

// Prepare must be called before bbolt opens the file at path. It verifies an existing file page by page. It returns
// ErrDamaged if bbolt would panic, loop, read outside the file or fall back to an older transaction. It also returns
// ErrDamaged if the file's buckets differ from the given buckets, because a missing bucket would silently be recreated
// empty.
//
// A missing file is created with the buckets and with the contents that the function init writes. It is built under a
// temporary name, so that a partial file is not mistaken for a damaged file. The rename is not yet durable on return.
func Prepare(path string, perm fs.FileMode, o *bolt.Options, buckets []string, init func(*bolt.Tx) error) error {
	f, err := vfs.OS().OpenFile(path, os.O_RDONLY, 0)
	if err == nil {
		defer f.Close()
		if err := checkFile(f, buckets); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
		}
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	tmp := path + ".new"
	if err := vfs.OS().RemoveAll(tmp); err != nil {
		return err
	}
	db, err := bolt.Open(tmp, perm, o)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bolt.Tx) error {
		for _, name := range buckets {
			if _, err := tx.CreateBucket([]byte(name)); err != nil {
				return err
			}
		}
		return init(tx)
	})
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	return vfs.OS().Rename(tmp, path)
}

type checker struct {
	b     []byte
	size  uint64 // page size
	pages uint64
	seen  []bool
}

type boltMeta struct{ size, root, freelist, pages, tx uint64 }

func checkFile(f io.ReaderAt, buckets []string) error {
	b := make([]byte, maxPage+pageHead+metaHead)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	first, err := checkMeta(b[:n], 0)
	if err != nil {
		return err
	}
	second, err := checkMeta(b[min(first.size, uint64(n)):n], 1)
	if err != nil {
		return err
	}
	m := first
	if second.tx > m.tx {
		m = second
	}
	// bbolt alternates between the two meta pages. If the newer page were corrupt, bbolt would use the older page and
	// forget a vote.
	if first.size != second.size || first.tx+second.tx != 2*m.tx-1 {
		return fmt.Errorf("meta pages of transactions %d and %d", first.tx, second.tx)
	}
	if m.pages < 2 || m.pages > maxPages {
		return fmt.Errorf("%d pages", m.pages)
	}
	c := &checker{b: make([]byte, m.pages*m.size), size: m.size, pages: m.pages, seen: make([]bool, m.pages)}
	if _, err := f.ReadAt(c.b, 0); err != nil {
		return fmt.Errorf("read %d pages: %w", m.pages, err)
	}
	if err := c.tree(m.root, nil, nil, true); err != nil {
		return err
	}
	if err := c.names(m.root, buckets); err != nil {
		return err
	}
	if m.freelist == noFreelist {
		return nil
	}
	return c.freelist(m.freelist)
}

func checkMeta(b []byte, id uint64) (m boltMeta, err error) {
	ne := binary.NativeEndian
	if len(b) < pageHead+metaHead {
		return m, fmt.Errorf("meta page %d is cut", id)
	}
	p := b[pageHead : pageHead+metaHead]
	h := fnv.New64a()
	_, _ = h.Write(p[:metaHead-8])
	m = boltMeta{
		size: uint64(ne.Uint32(p[8:])), root: ne.Uint64(p[16:]), freelist: ne.Uint64(p[32:]), pages: ne.Uint64(p[40:]), tx: ne.Uint64(p[48:]),
	}
	if ne.Uint64(b) != id || ne.Uint16(b[8:]) != flagMeta || ne.Uint32(p) != boltMagic || ne.Uint32(p[4:]) != boltVersion ||
		h.Sum64() != ne.Uint64(p[metaHead-8:]) || m.size < 512 || m.size > maxPage || m.size&(m.size-1) != 0 {
		return m, fmt.Errorf("meta page %d is invalid", id)
	}
	return m, nil
}

// page returns a page together with its continuation (overflow) pages, and marks them as in use.
func (c *checker) page(id uint64) (b []byte, flags uint16, count int, err error) {
	ne := binary.NativeEndian
	if id < 2 || id >= c.pages {
		return nil, 0, 0, fmt.Errorf("page %d of %d is named", id, c.pages)
	}
	b = c.b[id*c.size:]
	over := uint64(ne.Uint32(b[12:]))
	if ne.Uint64(b) != id || over >= c.pages-id {
		return nil, 0, 0, fmt.Errorf("page %d says that it is %d with %d more", id, ne.Uint64(b), over)
	}
	for i := id; i <= id+over; i++ {
		if c.seen[i] {
			return nil, 0, 0, fmt.Errorf("page %d is used twice", i)
		}
		c.seen[i] = true
	}
	return b[:(over+1)*c.size], ne.Uint16(b[8:]), int(ne.Uint16(b[10:])), nil
}

// tree checks the subtree at page id, whose keys must be in [lo, hi).
func (c *checker) tree(id uint64, lo, hi []byte, root bool) error {
	b, flags, count, err := c.page(id)
	if err != nil {
		return err
	}
	switch {
	case flags == flagLeaf && (count > 0 || root):
		return c.leaf(b, count, lo, hi)
	case flags != flagBranch || count == 0:
		return fmt.Errorf("page %d is of type %x with %d keys", id, flags, count)
	}
	type child struct {
		key []byte
		id  uint64
	}
	var children []child
	for i := range count {
		e, err := element(b, i, count, 0, 4)
		if err != nil {
			return fmt.Errorf("page %d: %w", id, err)
		}
		children = append(children, child{e.key, binary.NativeEndian.Uint64(b[pageHead+i*elemSize+8:])})
	}
	for i, k := range children {
		end := hi
		if i+1 < count {
			end = children[i+1].key
		}
		if !between(k.key, lo, end) {
			return fmt.Errorf("page %d: keys out of order", id)
		}
		lo = k.key
		if err := c.tree(k.id, lo, end, false); err != nil {
			return err
		}
	}
	return nil
}

// names checks that the root page holds exactly the given buckets. The page must already have been verified.
func (c *checker) names(root uint64, buckets []string) error {
	b := c.b[root*c.size : (root+1)*c.size]
	count := int(binary.NativeEndian.Uint16(b[10:]))
	var found []string
	for i := range count {
		e, err := element(b, i, count, 4, 8)
		if err != nil || binary.NativeEndian.Uint16(b[8:]) != flagLeaf || binary.NativeEndian.Uint32(b[pageHead+i*elemSize:]) != 1 {
			return fmt.Errorf("page %d holds something else than buckets", root)
		}
		found = append(found, string(e.key))
	}
	if want := slices.Sorted(slices.Values(buckets)); !slices.Equal(found, want) {
		return fmt.Errorf("buckets %q instead of %q", found, want)
	}
	return nil
}

func between(key, lo, hi []byte) bool {
	return bytes.Compare(key, lo) >= 0 && (hi == nil || bytes.Compare(key, hi) < 0)
}

func (c *checker) leaf(b []byte, count int, lo, hi []byte) error {
	for i := range count {
		e, err := element(b, i, count, 4, 8)
		if err != nil {
			return err
		}
		if !between(e.key, lo, hi) || i > 0 && bytes.Equal(e.key, lo) {
			return errors.New("keys out of order")
		}
		lo = e.key
		switch flags := binary.NativeEndian.Uint32(b[pageHead+i*elemSize:]); flags {
		case 0:
		case 1:
			if err := c.bucket(e.value); err != nil {
				return fmt.Errorf("bucket %q: %w", e.key, err)
			}
		default:
			return fmt.Errorf("key of type %x", flags)
		}
	}
	return nil
}

func (c *checker) bucket(v []byte) error {
	ne := binary.NativeEndian
	if len(v) < bucketHead {
		return fmt.Errorf("%d bytes", len(v))
	}
	if id := ne.Uint64(v); id != 0 {
		return c.tree(id, nil, nil, true)
	}
	if v = v[bucketHead:]; len(v) < pageHead || ne.Uint16(v[8:]) != flagLeaf {
		return errors.New("no page in it")
	}
	return c.leaf(v, int(ne.Uint16(v[10:])), nil, nil)
}

type keyValue struct{ key, value []byte }

// element returns the i-th key and value of a page. The argument pos is the offset of the position field within an
// element. The argument sizes is 4 if only the key size follows that field, and 8 if the value size follows too.
func element(b []byte, i, count, pos, sizes int) (e keyValue, err error) {
	ne := binary.NativeEndian
	if len(b) < pageHead+count*elemSize {
		return e, fmt.Errorf("%d keys in %d bytes", count, len(b))
	}
	at := pageHead + i*elemSize
	start, k, v := uint64(at)+uint64(ne.Uint32(b[at+pos:])), uint64(ne.Uint32(b[at+pos+4:])), uint64(0)
	if sizes == 8 {
		v = uint64(ne.Uint32(b[at+pos+8:]))
	}
	if start < uint64(pageHead+count*elemSize) || start+k+v > uint64(len(b)) {
		return e, fmt.Errorf("key %d lies outside its page", i)
	}
	// bbolt stores the first key directly after the elements. A gap means that the count is too small, which would hide
	// the last keys.
	if i == 0 && start != uint64(pageHead+count*elemSize) {
		return e, fmt.Errorf("%d keys, but the first stands at %d", count, start)
	}
	b = b[start:]
	return keyValue{b[:k:k], b[k : k+v : k+v]}, nil
}

func (c *checker) freelist(id uint64) error {
	b, flags, count, err := c.page(id)
	if err != nil {
		return err
	}
	ids, n := b[pageHead:], uint64(count)
	if count == 0xffff { // the real count precedes the page IDs
		n, ids = binary.NativeEndian.Uint64(ids), ids[8:]
	}
	if flags != flagFreelist || n > uint64(len(ids))/8 {
		return fmt.Errorf("free list of type %x with %d pages", flags, n)
	}
	for ; n > 0; n, ids = n-1, ids[8:] {
		id := binary.NativeEndian.Uint64(ids)
		if id < 2 || id >= c.pages || c.seen[id] {
			return fmt.Errorf("page %d cannot be on the free list", id)
		}
		c.seen[id] = true
	}
	return nil
}
