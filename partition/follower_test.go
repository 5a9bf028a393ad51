package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// readFollower reads once from a follower, and gives the batches whole.
func readFollower(t *testing.T, p *Partition, offset int64, committed bool) (ReadResult, []record.Batch, error) {
	t.Helper()
	res, err := p.ReadFollower(ReadRequest{Offset: offset, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, MinOne: true, ReadCommitted: committed})
	var out []record.Batch
	for _, r := range res.Ranges {
		b := make([]byte, r.Len)
		if _, err := r.File.ReadAt(b, r.Pos); err != nil {
			t.Fatal(err)
		}
		for len(b) > 0 {
			n := record.Batch(b).Size()
			out, b = append(out, record.Batch(b[:n])), b[n:]
		}
	}
	res.Release()
	return res, out, err
}

// without returns the members except the given ones.
func (c *testCluster) without(but ...*member) (out []*member) {
	for _, m := range c.members {
		if !slices.Contains(but, m) {
			out = append(out, m)
		}
	}
	return out
}

// A follower does not serve entries that it does not know to be committed, such as those that its leader will never
// commit.
func TestFollowerReadsWhatIsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 5)
		c.startAll()
		l := c.leader()
		for i := range 10 {
			c.append(l, batch(1, -1, 0, 0, fmt.Sprint(i)))
		}
		c.converge()
		f := c.without(l)[0]
		rest := c.without(l, f)
		if res, got, err := readFollower(t, f.p, 3, false); err != nil || len(got) != 7 || got[0].BaseOffset() != 3 || res.HighWatermark != 10 {
			t.Fatalf("%d batches, %+v, %v", len(got), res, err)
		}
		if _, _, err := readFollower(t, l.p, 3, false); !errors.Is(err, ErrNotServing) {
			t.Fatalf("a leader reads as a follower: %v", err)
		}
		if _, readers := l.p.ReadReplicas(10, -1); len(readers) != 4 {
			t.Fatalf("%v", readers)
		}
		if _, readers := l.p.ReadReplicas(11, -1); readers != nil {
			t.Fatalf("out of range: %v", readers)
		}
		if _, readers := f.p.ReadReplicas(3, -1); readers != nil {
			t.Fatalf("of a follower: %v", readers)
		}
		for _, a := range []*member{l, f} {
			for _, b := range rest {
				c.net.setCut(a.r, b.r, true)
			}
		}
		pending := l.p.Append(batch(2, -1, 0, 0, "lost"), -1, 30*time.Second)
		c.until("the follower holds it", func() bool { return f.p.log.NextOffset() == 12 })
		for at, want := range map[int64]error{9: nil, 10: nil, 12: nil, 13: ErrOffsetNotAvailable} {
			res, got, err := readFollower(t, f.p, at, false)
			if !errors.Is(err, want) || len(got) != int(max(0, 10-at)) || res.HighWatermark != 10 {
				t.Fatalf("at %d: %d batches, high watermark %d, %v", at, len(got), res.HighWatermark, err)
			}
		}
		n := c.leader(rest...)
		c.append(n, batch(1, -1, 0, 0, "kept"))
		if err := pending.Result().Err; err == nil {
			t.Fatal("a minority committed")
		}
		// Its leader has stepped down. A follower without a leader rejects reads.
		c.until("it serves no more", func() bool { _, _, err := readFollower(t, f.p, 0, false); return errors.Is(err, ErrNotServing) })
		for _, a := range []*member{l, f} {
			for _, b := range rest {
				c.net.setCut(a.r, b.r, false)
			}
		}
		c.converge()
		if _, got, err := readFollower(t, f.p, 10, false); err != nil || len(got) != 1 || !bytes.Contains(got[0], []byte("kept")) {
			t.Fatalf("%q, %v", got, err)
		}
		// Offsets below the log start are out of range on a follower too.
		if _, err := c.leader().p.DeleteRecords(t.Context(), 4); err != nil {
			t.Fatal(err)
		}
		c.converge()
		if _, _, err := readFollower(t, f.p, 3, false); !errors.Is(err, ErrOffsetOutOfRange) {
			t.Fatal(err)
		}
		// A follower whose log was wiped must first apply again everything that it had applied.
		f.p.mu.Lock()
		next := f.p.state.next
		f.p.state.next--
		f.p.mu.Unlock()
		if _, _, err := readFollower(t, f.p, 5, true); !errors.Is(err, ErrNotServing) {
			t.Fatal(err)
		}
		f.p.mu.Lock()
		f.p.state.next = next
		f.p.mu.Unlock()
		c.stopAll()
	})
}

// Links are cut and restored, leaders change, and transactions commit and abort, while all replicas are read at both
// isolation levels. Everything that was read matches the final log, and read_committed never sees an open transaction,
// or an aborted one that is not reported.
func TestFollowerReadsAreForEver(t *testing.T) {
	for i := range 6 {
		synctest.Test(t, func(t *testing.T) { followerReadsOnce(t, rand.New(rand.NewPCG(7, uint64(i)))) })
	}
}

func followerReadsOnce(t *testing.T, rnd *rand.Rand) {
	c := newTestCluster(t, 3)
	c.startAll()
	c.leader()
	seen := map[int64]record.Batch{} // by base offset
	visible := map[int64]bool{}      // base offsets that read_committed saw and did not have to skip
	served := 0
	look := func() {
		for _, m := range c.members {
			if m.p == nil {
				continue
			}
			for _, committed := range []bool{false, true} {
				at := rnd.Int64N(m.p.HighWatermark() + 1)
				res, got, err := readFollower(t, m.p, at, committed)
				if err != nil {
					continue
				}
				served++
				for _, b := range got {
					old, ok := seen[b.BaseOffset()]
					if ok && !bytes.Equal(old, b) {
						t.Fatalf("offset %d read twice, differently", b.BaseOffset())
					}
					seen[b.BaseOffset()] = b
					if b.LastOffset() >= res.HighWatermark || committed && b.LastOffset() >= res.LastStableOffset {
						t.Fatalf("offset %d lies above %+v", b.BaseOffset(), res)
					}
					out := slices.ContainsFunc(res.Aborted, func(a AbortedTxn) bool { return a.ProducerID == b.ProducerID() && a.FirstOffset <= b.BaseOffset() })
					if committed && b.Transactional() && !b.Control() && !out {
						visible[b.BaseOffset()] = true
					}
				}
			}
		}
	}
	seq := map[int64]int32{}
	for step := range 150 {
		a, b := c.members[rnd.IntN(3)], c.members[rnd.IntN(3)]
		switch rnd.IntN(12) {
		case 0:
			if a != b {
				c.net.setCut(a.r, b.r, true)
			}
		case 1, 2:
			for _, x := range c.members {
				for _, y := range c.members {
					if x != y {
						c.net.setCut(x.r, y.r, false)
					}
				}
			}
		case 3:
			time.Sleep(time.Duration(rnd.IntN(15000)) * time.Millisecond)
		}
		for _, m := range c.members {
			if _, ok := m.p.Leading(); !ok {
				continue
			}
			id := int64(rnd.IntN(3)) + 1
			switch rnd.IntN(4) {
			case 0:
				m.p.Append(batch(1+rnd.IntN(3), -1, 0, 0, fmt.Sprint("plain", step)), 1, time.Second)
			case 1, 2:
				g := m.p.BeginTxnVerification(id, 0)
				if m.p.AppendTxn(txnBatch(2, id, 0, seq[id], fmt.Sprint("txn", step)), 1, g, 5*time.Second).Result().Err == nil {
					seq[id] += 2
				}
			case 3:
				m.p.AppendMarker(context.Background(), Marker{ProducerID: id, Commit: rnd.IntN(2) == 0}, time.Second)
			}
			if rnd.IntN(2) == 0 {
				time.Sleep(time.Duration(rnd.IntN(50)) * time.Millisecond)
			}
		}
		look()
	}
	for _, x := range c.members {
		for _, y := range c.members {
			if x != y {
				c.net.setCut(x.r, y.r, false)
			}
		}
	}
	c.converge()
	look()
	if served < 200 || len(seen) < 20 {
		t.Fatalf("%d reads of %d batches are too few", served, len(seen))
	}
	l := c.leader()
	final := map[int64]record.Batch{}
	eachBatch(t, l.p, l.p.HighWatermark(), func(b record.Batch) { final[b.BaseOffset()] = slices.Clone(b) })
	for at, b := range seen {
		if !bytes.Equal(final[at], b) {
			t.Errorf("offset %d was read from a follower and is not in the log as it was read", at)
		}
	}
	m := newTxnModel()
	m.follow(t, l.p)
	for at := range visible {
		for _, x := range m.all {
			if b := final[at]; x.producer == b.ProducerID() && x.first <= at && (x.last < 0 || at < x.last) && (x.last < 0 || x.abort) {
				t.Errorf("offset %d of an aborted or open transaction (%+v) was read as committed", at, x)
			}
		}
	}
	c.stopAll()
}
