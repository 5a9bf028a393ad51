package ledger

import "sort"

// record is the state of an unsettled record whose offset is below Ledger.Next.
type record struct {
	offset   int64
	count    uint32 // number of deliveries
	failures uint16 // number of failed deliveries; stops growing at the maximum
	priority uint8
	mark     mark
}

// mark packs a dead record's Reason and the immediate flag (see Delivery.Immediate) into one byte, because a ledger may
// have millions of records.
type mark uint8

const immediate mark = 1 << 7

func (m mark) reason() Reason    { return Reason(m &^ immediate) }
func (m mark) isImmediate() bool { return m&immediate != 0 }

// delivery is a record that was assigned to a consumer. When the delivery ends, its offset is replaced by the constant
// `settled`.
type delivery struct {
	number uint64
	record
}

const settled = -1

// deliveries lists one consumer's deliveries by number. Ended deliveries stay in the list until they reach its head or
// outnumber the unacknowledged deliveries, so a lookup by number is usually a direct index.
type deliveries struct {
	list []delivery
	head int // all deliveries before this index have ended
	n    int
}

func (d *deliveries) push(x delivery) {
	if len(d.list) == cap(d.list) && d.head > len(d.list)/2 {
		d.list = d.list[:copy(d.list, d.list[d.head:])]
		d.head = 0
	}
	d.list = append(d.list, x)
	d.n++
}

// from returns the index of the first delivery with this number or a higher one.
func (d *deliveries) from(number uint64) int {
	list := d.list[d.head:]
	if len(list) == 0 || number <= list[0].number {
		return d.head
	}
	// Numbers increase by at least one, so the delivery is at index i or before.
	i := min(number-list[0].number, uint64(len(list)))
	if i < uint64(len(list)) && list[i].number == number {
		return d.head + int(i)
	}
	return d.head + sort.Search(int(i), func(k int) bool { return list[k].number >= number })
}

// end ends the delivery at index i. Indexes stay valid until the caller calls compact.
func (d *deliveries) end(i int) record {
	r := d.list[i].record
	d.list[i].offset = settled
	d.n--
	return r
}

// compact drops ended deliveries from the head of the list. If they outnumber the unacknowledged deliveries, it drops
// all ended deliveries.
func (d *deliveries) compact() {
	if d.n == 0 {
		d.list, d.head = d.list[:0], 0
		if cap(d.list) > 4096 {
			d.list = nil
		}
		return
	}
	for d.list[d.head].offset == settled {
		d.head++
	}
	if len(d.list)-d.head <= 2*d.n+16 {
		return
	}
	kept := d.list[:0]
	for _, x := range d.list[d.head:] {
		if x.offset != settled {
			kept = append(kept, x)
		}
	}
	d.list, d.head = kept, 0
}

// each calls f for the unacknowledged deliveries, starting at the given delivery number, until f returns false.
func (d *deliveries) each(number uint64, f func(*delivery) bool) {
	for i := d.from(number); i < len(d.list); i++ {
		if d.list[i].offset != settled && !f(&d.list[i]) {
			return
		}
	}
}
