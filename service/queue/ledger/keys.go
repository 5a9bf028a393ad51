package ledger

import (
	"cmp"
	"slices"
)

// keys makes the records that share a key be delivered one at a time (OrderByKey). The oldest record of a key is the
// key's head. The other records are blocked until the head has left the queue, even while the head is delayed after a
// failure.
type keys struct {
	heads   map[int64]uint64           // the key of each head, by offset
	blocked map[uint64][]blockedRecord // the blocked records of each key; every key with a head has an entry
	waiting int                        // total number of blocked records
}

// blockedRecord is a record that waits for an older record with its key. The field `due` is the due time from its
// Admission.
type blockedRecord struct {
	record
	due int64
}

// block blocks r if its key has a head, and reports whether it did. Otherwise r becomes the head.
func (k *keys) block(key uint64, r record, due int64) bool {
	if list, busy := k.blocked[key]; busy {
		k.blocked[key] = append(list, blockedRecord{r, due})
		k.waiting++
		return true
	}
	if k.heads == nil {
		k.heads, k.blocked = map[int64]uint64{}, map[uint64][]blockedRecord{}
	}
	k.heads[r.offset], k.blocked[key] = key, nil
	return false
}

// next removes the head at offset, which has left the queue, and returns the key's new head.
func (k *keys) next(offset int64) (p blockedRecord, ok bool) {
	if len(k.heads) == 0 {
		return p, false
	}
	key, ok := k.heads[offset]
	if !ok {
		return p, false
	}
	delete(k.heads, offset)
	list := k.blocked[key]
	if len(list) == 0 {
		delete(k.blocked, key)
		return p, false
	}
	p, k.blocked[key] = list[0], list[1:]
	k.heads[p.offset] = key
	k.waiting--
	return p, true
}

// cut removes the blocked records with offsets in [first, last], and calls f for each, in no particular order.
func (k *keys) cut(first, last int64, f func(record)) {
	if k.waiting == 0 {
		return
	}
	for key, list := range k.blocked {
		k.blocked[key] = slices.DeleteFunc(list, func(p blockedRecord) bool {
			gone := first <= p.offset && p.offset <= last
			if gone {
				k.waiting--
				f(p.record)
			}
			return gone
		})
	}
}

// The methods below change single records of a standby. The state is consistent again at the end of their frame.

// find returns the position of an offset among the blocked records of a key.
func (k *keys) find(key uint64, offset int64) (int, bool) {
	return slices.BinarySearchFunc(k.blocked[key], offset, func(r blockedRecord, offset int64) int {
		return cmp.Compare(r.offset, offset)
	})
}

// unblock removes a blocked record.
func (k *keys) unblock(key uint64, offset int64) {
	i, found := k.find(key, offset)
	if !found {
		return
	}
	k.waiting--
	list := k.blocked[key]
	if i == 0 { // the usual case, which must not move the others
		k.blocked[key] = list[1:]
	} else {
		k.blocked[key] = slices.Delete(list, i, i+1)
	}
}

// behead removes the head of a key.
func (k *keys) behead(key uint64, offset int64) {
	delete(k.heads, offset)
	if len(k.blocked[key]) == 0 {
		delete(k.blocked, key)
	}
}

// place adds a head or a blocked record.
func (k *keys) place(e *imageEntry) {
	if k.heads == nil {
		k.heads, k.blocked = map[int64]uint64{}, map[uint64][]blockedRecord{}
	}
	list := k.blocked[e.key]
	if e.blocked {
		i, _ := k.find(e.key, e.offset)
		list = slices.Insert(list, i, blockedRecord{e.record, e.due})
		k.waiting++
	} else {
		k.heads[e.offset] = e.key
	}
	k.blocked[e.key] = list
}
