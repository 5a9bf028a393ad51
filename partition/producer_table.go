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

// producer returns the state of a producer, or nil. The caller may change it until it releases the lock, or until the
// next call of addProducer.
func (a *appliedState) producer(id int64) *producer {
	if st := a.producers[id]; st != nil || len(a.packed) == 0 {
		return st
	}
	i, found := slices.BinarySearchFunc(a.packed, id, func(c packedProducer, id int64) int {
		return cmp.Compare(c.id, id)
	})
	if !found {
		return nil
	}

	st := new(a.packed[i].unpack())
	a.producers[id] = st
	a.packed = slices.Delete(a.packed, i, i+1)
	if len(a.packed) < cap(a.packed)/2 { // so that expiry frees memory
		a.packed = slices.Clone(a.packed)
	}
	return st
}

// addProducer returns the empty state of a producer that was not known.
func (a *appliedState) addProducer(id int64) *producer {
	a.added++
	if a.added%packEvery == 0 {
		a.packProducers()
	}
	st := newProducer()
	a.producers[id] = st
	return st
}

// packProducers packs all producers that allow it.
func (a *appliedState) packProducers() {
	// The map is replaced, because a map never shrinks.
	before, rest := len(a.packed), map[int64]*producer{}
	for id, st := range a.producers {
		if packed, ok := st.pack(id); ok {
			a.packed = append(a.packed, packed)
		} else {
			rest[id] = st
		}
	}
	a.producers = rest

	// New producers usually have the highest IDs, and then only they need sorting.
	byID := func(x, y packedProducer) int { return cmp.Compare(x.id, y.id) }
	added := a.packed[before:]
	slices.SortFunc(added, byID)
	if len(added) > 0 {
		from, _ := slices.BinarySearchFunc(a.packed[:before], added[0], byID)
		slices.SortFunc(a.packed[from:], byID)
	}
}

func (a *appliedState) producerCount() int { return len(a.producers) + len(a.packed) }

// allProducers yields the producers in no order. The caller must neither change nor keep their states.
func (a *appliedState) allProducers() iter.Seq2[int64, *producer] {
	return func(yield func(int64, *producer) bool) {
		for id, st := range a.producers {
			if !yield(id, st) {
				return
			}
		}
		var st producer
		for i := range a.packed {
			st = a.packed[i].unpack()
			if !yield(a.packed[i].id, &st) {
				return
			}
		}
	}
}

// unpackedProducers returns all producers, which the caller must not change.
func (a *appliedState) unpackedProducers() map[int64]*producer {
	if len(a.packed) == 0 {
		return a.producers
	}
	all := make(map[int64]*producer, a.producerCount())
	for id, st := range a.allProducers() {
		all[id] = new(*st)
	}
	return all
}

// ProducerBytes returns the approximate memory of the producers' state.
func (p *Partition) ProducerBytes() int64 {
	const producerBytes, packedBytes = 240, 48
	p.mu.Lock()
	defer p.mu.Unlock()
	return int64(len(p.state.producers)*producerBytes + cap(p.state.packed)*packedBytes)
}
