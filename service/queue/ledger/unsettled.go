package ledger

import (
	"math/bits"
	"slices"
	"sort"
)

// unsettled is the set of unsettled offsets below Ledger.Next. The lowest offset in it is Ledger.Start. Except in a
// standby, offsets are added only at the end, because a requeued record never leaves the set.
type unsettled struct {
	// blocks is sorted by block number. Empty blocks stay until they reach the head or outnumber the non-empty blocks.
	blocks []block
	head   int
	empty  int // number of empty blocks after the index u.head
}

// block has a bit for each of 64 offsets.
type block struct{ number, bits uint64 }

// add adds an offset, which must be above all others.
func (u *unsettled) add(offset int64) {
	number, bit := uint64(offset)/64, uint64(1)<<(offset%64)
	if last := len(u.blocks) - 1; last >= u.head && u.blocks[last].number == number {
		if u.blocks[last].bits == 0 {
			u.empty--
		}
		u.blocks[last].bits |= bit
		return
	}
	if len(u.blocks) == cap(u.blocks) && u.head > len(u.blocks)/2 {
		u.blocks = u.blocks[:copy(u.blocks, u.blocks[u.head:])]
		u.head = 0
	}
	u.blocks = append(u.blocks, block{number, bit})
}

// insert is like add for any offset.
func (u *unsettled) insert(offset int64) {
	rest := u.from(offset)
	number, bit := uint64(offset)/64, uint64(1)<<(offset%64)
	switch {
	case len(rest) == 0:
		u.add(offset)
	case rest[0].number != number:
		u.blocks = slices.Insert(u.blocks, len(u.blocks)-len(rest), block{number, bit})
	case rest[0].bits == 0:
		u.empty--
		fallthrough
	default:
		rest[0].bits |= bit
	}
}

// fill replaces the set with offsets, which it sorts. It returns false if there is a duplicate.
func (u *unsettled) fill(offsets []int64) bool {
	*u = unsettled{}
	slices.Sort(offsets)
	for i, offset := range offsets {
		if i > 0 && offset == offsets[i-1] {
			return false
		}
		u.add(offset)
	}
	return true
}

// remove removes an offset, which must be in the set.
func (u *unsettled) remove(offset int64) {
	number, i := uint64(offset)/64, len(u.blocks)-1
	if at := number - u.blocks[u.head].number; at < uint64(i-u.head) {
		i = u.head + int(at)
	}
	if u.blocks[i].number != number { // some blocks were dropped, so this block is at a lower index
		rest := u.blocks[u.head:i]
		i = u.head + sort.Search(len(rest), func(k int) bool { return rest[k].number >= number })
	}
	u.blocks[i].bits &^= 1 << (offset % 64)
	if u.blocks[i].bits == 0 {
		u.compact()
	}
}

// compact is called when a block has become empty. It drops empty blocks when that is worthwhile.
func (u *unsettled) compact() {
	u.empty++
	for u.head < len(u.blocks) && u.blocks[u.head].bits == 0 {
		u.head++
		u.empty--
	}
	if u.head == len(u.blocks) {
		u.blocks, u.head = u.blocks[:0], 0
		return
	}
	if rest := len(u.blocks) - u.head; u.empty > 16 && u.empty > rest/2 {
		kept := u.blocks[:0]
		for _, b := range u.blocks[u.head:] {
			if b.bits != 0 {
				kept = append(kept, b)
			}
		}
		u.blocks, u.head, u.empty = kept, 0, 0
	}
}

// first returns the lowest offset, or -1 if there is none.
func (u *unsettled) first() int64 {
	if u.head == len(u.blocks) {
		return -1
	}
	b := u.blocks[u.head]
	return int64(b.number)*64 + int64(bits.TrailingZeros64(b.bits))
}
