package ledger

import "slices"

// keys serializes the records that share a key (OrderByKey). The oldest record of a key is its head. The others are
// blocked until the head has left the queue, even while it is delayed after a failure.
type keys struct {
	heads   map[int64]uint64       // the key of each head, by offset
	behind  map[uint64][]postponed // the blocked records of each key; every key with a head has an entry
	waiting int                    // total number of blocked records
}

// blockedRecord waits for an older record with its key. due comes from its admission.
type postponed struct {
	record
	due int64
}

// block blocks r if its key has a head, and reports whether it did. Otherwise r becomes the head.
func (k *keys) postpone(key uint64, r record, due int64) bool {
	if list, busy := k.behind[key]; busy {
		k.behind[key] = append(list, postponed{r, due})
		k.waiting++
		return true
	}
	if k.heads == nil {
		k.heads, k.behind = map[int64]uint64{}, map[uint64][]postponed{}
	}
	k.heads[r.offset], k.behind[key] = key, nil
	return false
}

// next removes the head at offset, which has left the queue, and returns the key's new head.
func (k *keys) next(offset int64) (p postponed, ok bool) {
	if len(k.heads) == 0 {
		return p, false
	}
	key, ok := k.heads[offset]
	if !ok {
		return p, false
	}
	delete(k.heads, offset)
	list := k.behind[key]
	if len(list) == 0 {
		delete(k.behind, key)
		return p, false
	}
	p, k.behind[key] = list[0], list[1:]
	k.heads[p.offset] = key
	k.waiting--
	return p, true
}

// cut removes the blocked records with offsets from first to last, and calls f for each, in no particular order.
func (k *keys) cut(first, last int64, f func(record)) {
	if k.waiting == 0 {
		return
	}
	for key, list := range k.behind {
		k.behind[key] = slices.DeleteFunc(list, func(p postponed) bool {
			gone := first <= p.offset && p.offset <= last
			if gone {
				k.waiting--
				f(p.record)
			}
			return gone
		})
	}
}
