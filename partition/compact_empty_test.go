package partition

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

// producedBatch is one record of an idempotent or transactional producer.
func producedBatch(producer int64, sequence int32, txn bool, key string) record.Batch {
	b := record.Builder{HasProducer: true, ProducerID: producer, BaseSequence: sequence, Transactional: txn}
	b.Add(1000, []byte(key), []byte("value"))
	return b.Build()
}

// served returns the base offsets of the batches that a consumer receives from a replica, fetch after fetch.
func served(t *testing.T, p *Partition, r ReadRequest) (offsets []int64) {
	t.Helper()
	r.CurrentEpoch, r.LastFetchedEpoch, r.MinOne = -1, -1, true
	read := p.ReadFollower
	if _, leads := p.Leading(); leads {
		read = p.Read
	}
	for {
		res, err := read(r)
		testkit.Must(t, err)
		if len(res.Ranges) == 0 {
			return offsets
		}
		data, err := readRange(res.Ranges[0], nil)
		res.Release()
		testkit.Must(t, err)
		for len(data) > 0 {
			b, err := record.Check(data)
			testkit.Must(t, err)
			offsets = append(offsets, b.BaseOffset())
			r.Offset, data = b.NextOffset(), data[len(b):]
		}
	}
}

// A replica has empty batches because it compacted its log, because it found them on disk at its start, or because the
// leader sent them. It serves them in none of these cases.
func TestEmptyBatchesAreNotServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		c.append(l, keyedBatch("first", "value"))
		for sequence := range int32(8) {
			c.append(l, producedBatch(1, sequence, false, "k"))
		}
		c.append(l, producedBatch(2, 0, false, "k"))
		c.append(l, producedBatch(2, 1, false, "j"))
		c.converge()
		check := func(when string) {
			t.Helper()
			c.converge()
			for _, m := range c.members {
				for _, maxBytes := range []int{1, 1 << 20} {
					for from, want := range map[int64][]int64{0: {0, 9, 10}, 6: {9, 10}} {
						got := served(t, m.p, ReadRequest{Offset: from, MaxBytes: maxBytes})
						if !slices.Equal(got, want) {
							t.Errorf("%s, %s serves %v from offset %d, want %v", when, m.r, got, from, want)
						}
					}
				}
			}
		}
		c.settleAll(c.members...)
		check("after compaction")
		c.stopAll()
		c.startAll()
		check("after a restart")
		c.joinNew()
		check("after a replica was added")

		if got := c.append(c.leader(), producedBatch(1, 7, false, "k")); got != 8 {
			t.Errorf("a repeated batch is answered with offset %d, want 8", got)
		}
	})
}

// The records of an aborted transaction are the last below the last stable offset. The consumer needs one batch to get
// there.
func TestLastEmptyBatchTakesAConsumerToTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		c.append(l, keyedBatch("first", "value"))
		for sequence := range int32(3) {
			c.appendTxn(l, producedBatch(1, sequence, true, "k"))
		}
		c.roll(l)
		c.appendTxn(l, producedBatch(2, 0, true, "open"))
		c.mark(l, Marker{ProducerID: 1})
		c.clean(l)
		got := served(t, l.p, ReadRequest{MaxBytes: 1 << 20, ReadCommitted: true})
		if want := []int64{0, 3}; !slices.Equal(got, want) {
			t.Errorf("batches at %v, want %v", got, want)
		}
	})
}
