package crashfs

import "math/bits"

// blockSize is the unit in which file content is stored, shared and copied.
const blockSize = 8 * Sector

// content holds the bytes of a file. It is sparse and copy-on-write, so preallocated files and the copies made by Crash
// use almost no memory.
type content struct {
	size   int64
	blocks []block
}

type block struct {
	b    *[blockSize]byte // nil reads as zeros
	mine bool             // b is not shared
}

var zeros [blockSize]byte

// read returns the bytes from off to the end of their block. off must be below size.
func (c *content) read(off int64) []byte {
	b := &zeros
	if x := c.blocks[off/blockSize].b; x != nil {
		b = x
	}
	return b[off%blockSize : min(blockSize, off%blockSize+c.size-off)]
}

// own is like c.read, but first copies a shared block, so that the caller may modify the result.
func (c *content) own(off int64) []byte {
	x := &c.blocks[off/blockSize]
	switch {
	case x.b == nil:
		x.b, x.mine = new([blockSize]byte), true
	case !x.mine:
		b := *x.b
		x.b, x.mine = &b, true
	}
	return x.b[off%blockSize : min(blockSize, off%blockSize+c.size-off)]
}

// readAt copies the bytes at off into p, up to the end of the content.
func (c *content) readAt(p []byte, off int64) (n int) {
	for n < len(p) && off < c.size {
		k := copy(p[n:], c.read(off))
		n, off = n+k, off+int64(k)
	}
	return n
}

// writeAt overwrites existing bytes; it does not extend the content.
func (c *content) writeAt(p []byte, off int64) {
	for len(p) > 0 {
		k := copy(c.own(off), p)
		p, off = p[k:], off+int64(k)
	}
}

// resize truncates the content or extends it with zeros.
func (c *content) resize(size int64) {
	if size < c.size {
		if rest := size % blockSize; rest > 0 && c.blocks[size/blockSize].b != nil {
			clear(c.own(size))
		}
		clear(c.blocks[blocksOf(size):])
	}
	c.size = size
	if n := blocksOf(size); n <= len(c.blocks) {
		c.blocks = c.blocks[:n]
	} else {
		c.blocks = append(c.blocks, make([]block, n-len(c.blocks))...)
	}
}

func blocksOf(size int64) int { return int((size + blockSize - 1) / blockSize) }

func (c *content) clone() content {
	for i := range c.blocks {
		c.blocks[i].mine = false
	}
	return content{c.size, append([]block(nil), c.blocks...)}
}

// put copies sector s from another file's content. It copies nothing beyond the end of either content.
func (c *content) put(from *content, s int64) {
	off := s * Sector
	n := min(Sector, c.size-off, from.size-off)
	if n <= 0 || from.blocks[off/blockSize].b == nil && c.blocks[off/blockSize].b == nil {
		return
	}
	copy(c.own(off)[:n], from.read(off))
}

// sectors is a bitmap of sector numbers.
type sectors []uint64

func (s *sectors) add(from, to int64) {
	if need := int((to + 63) / 64); need > len(*s) {
		*s = append(*s, make([]uint64, need-len(*s))...)
	}
	for ; from < to && from%64 != 0; from++ {
		(*s)[from/64] |= 1 << (from % 64)
	}
	for ; from+64 <= to; from += 64 {
		(*s)[from/64] = ^uint64(0)
	}
	for ; from < to; from++ {
		(*s)[from/64] |= 1 << (from % 64)
	}
}

func (s sectors) remove(i int64) { s[i/64] &^= 1 << (i % 64) }

// each calls f with the sector numbers in order. f may remove the current sector.
func (s sectors) each(f func(int64)) {
	for i, w := range s {
		for ; w != 0; w &= w - 1 {
			f(int64(i)*64 + int64(bits.TrailingZeros64(w)))
		}
	}
}
