package amqp

import (
	"cmp"
	"slices"
	"time"
)

// delivery is a message that a client has received and must settle.
type delivery struct {
	tag      uint64
	number   uint64        // identifies the delivery to the queue
	consumer *consumer     // nil once the delivery is settled
	at       time.Duration // when it was sent, measured from the start of the connection
}

// unacked holds the unsettled deliveries of a channel, in tag order. The connection's lock guards it.
type unacked struct {
	fifo[delivery]
	dead int // the number of settled entries in the list; the first and last entries are never settled
}

// count returns the number of unsettled deliveries.
func (u *unacked) count() int { return u.len() - u.dead }

// take removes the delivery with the given tag and appends it to dst. If multiple is set, it also takes all earlier
// deliveries, and tag 0 means all deliveries. It returns false if the tag is unknown.
func (u *unacked) take(dst []delivery, tag uint64, multiple bool) ([]delivery, bool) {
	list := u.list()
	i, found := len(list)-1, true
	if tag != 0 || !multiple {
		i, found = u.find(tag)
	}
	if !found {
		return dst, false
	}
	if !multiple && i > 0 {
		dst = append(dst, list[i])
		list[i].consumer = nil
		u.dead++
	} else {
		for _, d := range list[:i+1] {
			if d.consumer != nil {
				dst = append(dst, d)
			} else {
				u.dead--
			}
		}
		u.drop(i + 1)
	}
	u.trim()
	return dst, true
}

func (u *unacked) find(tag uint64) (int, bool) {
	list := u.list()
	if len(list) > 0 && list[0].tag == tag {
		return 0, true
	}
	i, found := slices.BinarySearchFunc(list, tag, func(d delivery, tag uint64) int { return cmp.Compare(d.tag, tag) })
	return i, found && list[i].consumer != nil
}

// trim removes the settled entries at both ends. It compacts the list when most entries are settled, because a client
// may keep one message for a long time and settle millions after it.
func (u *unacked) trim() {
	if u.dead == 0 {
		return
	}
	list := u.list()
	first, last := 0, len(list)
	for first < last && list[first].consumer == nil {
		first++
	}
	for last > first && list[last-1].consumer == nil {
		last--
	}
	u.dead -= first + len(list) - last
	u.cut(len(list) - last)
	u.drop(first)
	if u.dead > 16 && u.dead > u.len()/2 {
		u.compact()
	}
}

func (u *unacked) compact() {
	u.buf = slices.DeleteFunc(u.list(), func(d delivery) bool { return d.consumer == nil })
	u.head, u.dead = 0, 0
}

// putBack restores deliveries that take has removed.
func (u *unacked) putBack(ds []delivery) {
	u.buf = append(u.buf, ds...)
	u.compact()
	slices.SortFunc(u.buf, func(a, b delivery) int { return cmp.Compare(a.tag, b.tag) })
}
