package partition

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/balsa-broker/balsa/protocol/record"
)

// encodeProducers returns the table's part of a checkpoint.
func encodeProducers(table *producerTable) []byte {
	c := &checkpoint{}
	c.producers, c.txns = table.snapshot()
	return c.encode()
}

// Producers send their next batch or repeat their last one, while the leader applies or loses what is in flight:
//   - the next batch is new, and a repeated one is recognized as in flight or as applied;
//   - once nothing is in flight, the leader's table equals that of a follower, which has only applied the batches.
func TestProducerTableOfALeaderEqualsAFollowers(t *testing.T) {
	for seed := range uint64(30) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		var leader, follower producerTable
		leader.reset()
		follower.reset()
		var pl pipeline
		next := map[int64]int32{} // each producer's next sequence number
		offset := int64(0)

		propose := func(id int64, seq int32) *proposal {
			o := &proposal{data: batch(1, id, 0, seq, "x")}
			o.producerID, o.producerEpoch, o.seq = headerOf(o.data)
			return o
		}
		loseFrom := func(n uint64) {
			for _, o := range pl.removeFrom(n) {
				leader.untrack(o)
				next[o.producerID] = min(next[o.producerID], o.seq.first)
			}
		}

		for range 600 {
			id := rnd.Int64N(2 * packEvery)
			switch event := rnd.IntN(20); {
			case event < 9:
				o := propose(id, next[id])
				st, v := leader.check(o, true)
				if !v.isNew() {
					t.Fatalf("seed %d: batch %d of producer %d gets %+v, want it to be new", seed, next[id], id, v)
				}
				pl.add(o, 1)
				leader.track(o, leader.admit(o, st, 1))
				next[id]++
			case event < 11 && next[id] > 0:
				if _, v := leader.check(propose(id, next[id]-1), true); v.dup == nil && v.applied == nil {
					t.Fatalf("seed %d: the last batch of producer %d gets %+v again, want its original", seed, id, v)
				}
			case event < 19 && pl.count() > 0:
				o := pl.inflight[0]
				b := record.Batch(o.data)
				b.SetBaseOffset(offset)
				offset++
				leader.apply(b, b)
				follower.apply(b, b)
				leader.untrack(pl.remove(o.ticket))
			case pl.count() > 0:
				loseFrom(pl.inflight[rnd.IntN(pl.count())].ticket.n)
			}
			leader.checkInflight(id, &pl)
		}

		loseFrom(0)
		if leader.count() != follower.count() || !bytes.Equal(encodeProducers(&leader), encodeProducers(&follower)) {
			t.Fatalf("seed %d: the leader's %d producers differ from the follower's %d, want the same state",
				seed, leader.count(), follower.count())
		}
	}
}

func TestProducerTableKeepsAGuardVoidAfterItsProducerIsGone(t *testing.T) {
	var table producerTable
	table.reset()
	guard := table.newGuard(7, 0, 1)

	// The marker of an unknown producer is accepted, and then lost.
	o := &proposal{producerID: 7, marker: &Marker{ProducerID: 7}}
	st, _ := table.check(o, true)
	table.track(o, table.admit(o, st, 1))
	mustViolate(t, "a proposal that is not in the pipeline", func() { table.checkInflight(7, &pipeline{}) })
	table.untrack(o)

	if table.get(7) != nil || !table.voids(guard, nil) {
		t.Errorf("after a lost marker there are %d producers, and an older guard is void: %t; want none, and true",
			table.count(), table.voids(guard, nil))
	}
	if table.voids(table.newGuard(7, 0, 1), nil) {
		t.Error("a guard that was issued after the marker is void, want it valid")
	}
}
