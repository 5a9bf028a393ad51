package partition

import (
	"cmp"
	"iter"
	"slices"
)

// This file keeps the state of short-lived producers small. A job that connects, writes once and ends leaves its state
// in each partition that it has written to. Packing changes only how a replica holds that state, not what it is.

// packEvery is the number of new producers after which a partition packs those that it can.
const packEvery = 64

// packedProducer is a producer that has written one batch outside transactions, and has none in flight. It takes a
// fifth of the memory of a producer.
type packedProducer struct {
	id, lastTime, used, offset int64
	first, last                int32
	epoch                      int16
	stamped                    bool // the batch's appendTime is lastTime, and otherwise -1
}

// pack returns the packed form of a producer, or false if that would lose anything.
func (p *producer) pack(id int64) (packedProducer, bool) {
	b := p.batches[0]
	packed := packedProducer{
		id: id, lastTime: p.lastTime, used: p.used, offset: b.offset, first: b.first, last: b.last, epoch: p.epoch,
		stamped: b.appendTime != -1,
	}
	plain := p.known && p.n == 1 && len(p.inflight) == 0 && p.txnFirst < 0 && p.coordinator == -1 && p.marked == 0
	return packed, plain && (!packed.stamped || b.appendTime == p.lastTime)
}

func (c *packedProducer) unpack() producer {
	p := producer{known: true, epoch: c.epoch, coordinator: -1, lastTime: c.lastTime, txnFirst: -1, n: 1, used: c.used}
	p.batches[0] = seqBatch{first: c.first, last: c.last, offset: c.offset, appendTime: -1}
	if c.stamped {
		p.batches[0].appendTime = c.lastTime
	}
	return p
}

// get returns the state of a producer, or nil. The caller may change it until it releases the lock, or until the
// next call of add.
func (t *producerTable) get(id int64) *producer {
	if st := t.byID[id]; st != nil || len(t.packed) == 0 {
		return st
	}
	i, found := slices.BinarySearchFunc(t.packed, id, func(c packedProducer, id int64) int {
		return cmp.Compare(c.id, id)
	})
	if !found {
		return nil
	}

	st := new(t.packed[i].unpack())
	t.byID[id] = st
	t.packed = slices.Delete(t.packed, i, i+1)
	if len(t.packed) < cap(t.packed)/2 { // so that expiry frees memory
		t.packed = slices.Clone(t.packed)
	}
	return st
}

// add returns the empty state of a producer that was not known.
func (t *producerTable) add(id int64) *producer {
	t.added++
	if t.added%packEvery == 0 {
		t.pack()
	}
	st := newProducer()
	t.byID[id] = st
	return st
}

// pack packs all producers that allow it.
func (t *producerTable) pack() {
	// The map is replaced, because a map never shrinks.
	before, rest := len(t.packed), map[int64]*producer{}
	for id, st := range t.byID {
		if packed, ok := st.pack(id); ok {
			t.packed = append(t.packed, packed)
		} else {
			rest[id] = st
		}
	}
	t.byID = rest

	// New producers usually have the highest IDs, and then only they need sorting.
	byID := func(x, y packedProducer) int { return cmp.Compare(x.id, y.id) }
	added := t.packed[before:]
	slices.SortFunc(added, byID)
	if len(added) > 0 {
		from, _ := slices.BinarySearchFunc(t.packed[:before], added[0], byID)
		slices.SortFunc(t.packed[from:], byID)
	}
}

func (t *producerTable) count() int { return len(t.byID) + len(t.packed) }

// all yields the producers in no order. The caller must neither change nor keep their states.
func (t *producerTable) all() iter.Seq2[int64, *producer] {
	return func(yield func(int64, *producer) bool) {
		for id, st := range t.byID {
			if !yield(id, st) {
				return
			}
		}
		var st producer
		for i := range t.packed {
			st = t.packed[i].unpack()
			if !yield(t.packed[i].id, &st) {
				return
			}
		}
	}
}

// unpacked returns all producers, which the caller must not change.
func (t *producerTable) unpacked() map[int64]*producer {
	if len(t.packed) == 0 {
		return t.byID
	}
	every := make(map[int64]*producer, t.count())
	for id, st := range t.all() {
		every[id] = new(*st)
	}
	return every
}

// bytes returns the approximate memory of the producers' state.
func (t *producerTable) bytes() int64 {
	const producerBytes, packedBytes = 240, 48
	return int64(len(t.byID)*producerBytes + cap(t.packed)*packedBytes)
}
