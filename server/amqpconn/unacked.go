package amqpconn

import (
	"cmp"
	"slices"
	"time"
)

// Delivery is a message that a client has received and must settle.
type Delivery[C any] struct {
	Tag      uint64
	Number   uint64        // identifies the delivery to the queue
	Consumer *C            // nil once the delivery is settled
	At       time.Duration // when it was sent, by Conn.ConsumerTime
}

// Unacked holds the unsettled deliveries of a channel or session, in tag order. The connection's lock guards it.
type Unacked[C any] struct {
	FIFO[Delivery[C]]
	dead int // the number of settled entries in the list; the first and last entries are never settled
}

// Count returns the number of unsettled deliveries.
func (u *Unacked[C]) Count() int { return u.Len() - u.dead }

// Take removes the delivery with the given tag and appends it to dst. If multiple is set, it also takes all earlier
// deliveries, and tag 0 means all deliveries. It returns false if the tag is unknown.
func (u *Unacked[C]) Take(dst []Delivery[C], tag uint64, multiple bool) ([]Delivery[C], bool) {
	list := u.List()
	i, found := len(list)-1, true
	if tag != 0 || !multiple {
		i, found = u.find(tag)
	}
	if !found {
		return dst, false
	}
	if !multiple && i > 0 {
		dst = append(dst, list[i])
		list[i].Consumer = nil
		u.dead++
	} else {
		for _, d := range list[:i+1] {
			if d.Consumer != nil {
				dst = append(dst, d)
			} else {
				u.dead--
			}
		}
		u.Drop(i + 1)
	}
	u.trim()
	return dst, true
}

// TakeRange is like Take for an inclusive range of tags, which need not be known. If the argument `of` is not nil, it
// takes only the deliveries of that consumer.
func (u *Unacked[C]) TakeRange(dst []Delivery[C], first, last uint64, of *C) []Delivery[C] {
	list := u.List()
	for i, _ := u.find(first); i < len(list) && list[i].Tag <= last; i++ {
		if d := &list[i]; d.Consumer != nil && (of == nil || d.Consumer == of) {
			dst = append(dst, *d)
			d.Consumer = nil
			u.dead++
		}
	}
	u.trim()
	return dst
}

func (u *Unacked[C]) find(tag uint64) (int, bool) {
	list := u.List()
	if len(list) > 0 && list[0].Tag == tag {
		return 0, true
	}
	i, found := slices.BinarySearchFunc(list, tag, func(d Delivery[C], tag uint64) int { return cmp.Compare(d.Tag, tag) })
	return i, found && list[i].Consumer != nil
}

// trim removes the settled entries at both ends. It compacts the list when most entries are settled, because a client
// may keep one message for a long time and settle millions after it.
func (u *Unacked[C]) trim() {
	if u.dead == 0 {
		return
	}
	list := u.List()
	first, last := 0, len(list)
	for first < last && list[first].Consumer == nil {
		first++
	}
	for last > first && list[last-1].Consumer == nil {
		last--
	}
	u.dead -= first + len(list) - last
	u.Cut(len(list) - last)
	u.Drop(first)
	if u.dead > 16 && u.dead > u.Len()/2 {
		u.compact()
	}
}

func (u *Unacked[C]) compact() {
	u.buf = slices.DeleteFunc(u.List(), func(d Delivery[C]) bool { return d.Consumer == nil })
	u.head, u.dead = 0, 0
}

// PutBack restores deliveries that take has removed.
func (u *Unacked[C]) PutBack(ds []Delivery[C]) {
	u.buf = append(u.buf, ds...)
	u.compact()
	slices.SortFunc(u.buf, func(a, b Delivery[C]) int { return cmp.Compare(a.Tag, b.Tag) })
}
