package partition

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// txnBatch of n records. seq -1: as a coordinator writes them.
func txnBatch(n int, producer int64, epoch int16, seq int32, value string) record.Batch {
	b := record.Builder{Transactional: true, HasProducer: true, ProducerID: producer, ProducerEpoch: epoch, BaseSequence: seq}
	for i := range n {
		b.Add(1000+int64(i), nil, []byte(value))
	}
	return b.Build()
}

// appendTxn appends a batch of a verified transaction.
func (c *testCluster) appendTxn(m *member, b record.Batch) int64 {
	c.t.Helper()
	g := m.p.BeginTxnVerification(b.ProducerID(), b.ProducerEpoch())
	r := m.p.AppendTxn(b, -1, g, 30*time.Second).Result()
	if r.Err != nil {
		c.t.Fatalf("append on %s: %v", m.r, r.Err)
	}
	return r.BaseOffset
}

func (c *testCluster) mark(m *member, x Marker) int64 {
	c.t.Helper()
	r := m.p.AppendMarker(context.Background(), x, 30*time.Second).Result()
	if r.Err != nil {
		c.t.Fatalf("marker on %s: %v", m.r, r.Err)
	}
	return r.BaseOffset
}

// txnModel derives the transactions of a partition from the whole committed history. It drops nothing, and scans
// everything for each query.
type txnModel struct {
	index   uint64 // the last index that it has processed
	end     int64
	all     []modelTxn
	current map[int64]int // producer -> index in all
}

type modelTxn struct {
	producer    int64
	first, last int64 // last -1: open
	abort       bool
}

func newTxnModel() *txnModel { return &txnModel{current: map[int64]int{}} }

// follow processes the entries that p has applied.
func (m *txnModel) follow(t *testing.T, p *Partition) {
	t.Helper()
	to := p.applied.Load()
	err := p.log.Scan(m.index+1, func(e segment.Entry) bool {
		if e.Index > to {
			return false
		}
		m.index = e.Index
		if e.Type != segment.Batch {
			return true
		}
		b := record.Batch(e.Header)
		m.end = e.NextOffset
		i, open := m.current[b.ProducerID()]
		switch {
		case b.Control():
			full, err := p.readFrame(e.Index)
			if err != nil {
				t.Fatal(err)
			}
			// The marker is decoded by hand: the record's body follows its length.
			key := full[record.HeaderSize+1+1+1+1+1:]
			if open {
				m.all[i].last, m.all[i].abort = e.BaseOffset, key[3] == 0
				delete(m.current, b.ProducerID())
			}
		case b.Transactional() && !open:
			m.current[b.ProducerID()] = len(m.all)
			m.all = append(m.all, modelTxn{b.ProducerID(), e.BaseOffset, -1, false})
		}
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (m *txnModel) stable(hw, start int64) int64 {
	first := hw
	for _, i := range m.current {
		first = min(first, m.all[i].first)
	}
	return min(max(first, start), hw)
}

func (m *txnModel) aborted(from, to int64) map[AbortedTxn]bool {
	out := map[AbortedTxn]bool{}
	for _, x := range m.all {
		if x.abort && x.last >= from && x.first < to {
			out[AbortedTxn{x.producer, x.first}] = true
		}
	}
	return out
}

// hidden reports whether the record belongs to an aborted transaction.
func (m *txnModel) hidden(producer, offset int64) bool {
	return slices.ContainsFunc(m.all, func(x modelTxn) bool {
		return x.abort && x.producer == producer && x.first <= offset && offset < x.last
	})
}

// compare checks a replica that has applied exactly the same entries as the model.
func (m *txnModel) compare(t *testing.T, p *Partition, rnd *rand.Rand) {
	t.Helper()
	if p.applied.Load() != m.index {
		t.Fatalf("the model is at entry %d, the replica at %d", m.index, p.applied.Load())
	}
	hw, start := p.HighWatermark(), p.LogStart()
	if got, want := p.LastStableOffset(), m.stable(hw, start); hw != m.end || got != want {
		t.Fatalf("high watermark %d (%d), last stable offset %d, in the model %d", hw, m.end, got, want)
	}
	for range 8 {
		from := start + rnd.Int64N(hw-start+1)
		to := from + rnd.Int64N(hw-from+1)
		got, err := p.AbortedTxns(from, to)
		if err != nil {
			t.Fatal(err)
		}
		m.same(t, got, from, to)
	}
	if start > 0 {
		if _, err := p.AbortedTxns(start-1, hw); !errors.Is(err, ErrOffsetOutOfRange) {
			t.Errorf("below the log start: %v", err)
		}
	}
	// A consumer that skips the reported transactions sees what the model shows, first with the full index and then
	// with half of it dropped.
	want := fmt.Sprint(m.committed(t, p))
	if got := fmt.Sprint(readCommitted(t, p)); got != want {
		t.Fatalf("a consumer sees %s, in the model %s", got, want)
	}
	p.mu.Lock()
	kept := p.producers.txns
	if n := len(kept.aborted); n > 1 {
		p.producers.txns.aborted = slices.Clone(kept.aborted)
		p.producers.txns.dropAborted(n / 2)
	}
	p.mu.Unlock()
	got := fmt.Sprint(readCommitted(t, p))
	p.mu.Lock()
	p.producers.txns = kept
	p.mu.Unlock()
	if got != want {
		t.Fatalf("without half of the index a consumer sees %s, in the model %s", got, want)
	}
}

func (m *txnModel) same(t *testing.T, got []AbortedTxn, from, to int64) {
	t.Helper()
	want := m.aborted(from, to)
	for _, a := range got {
		if !want[a] {
			t.Fatalf("%v in [%d, %d) is not in the model: %v", a, from, to, want)
		}
		delete(want, a)
	}
	if len(want) > 0 {
		t.Fatalf("aborted in [%d, %d): missing %v of %+v", from, to, want, m.all)
	}
}

// committed offsets of producers' records, from the model.
func (m *txnModel) committed(t *testing.T, p *Partition) []int64 {
	var out []int64
	eachBatch(t, p, p.LastStableOffset(), func(b record.Batch) {
		for at := max(b.BaseOffset(), p.LogStart()); at <= b.LastOffset() && !b.Control(); at++ {
			if !m.hidden(b.ProducerID(), at) {
				out = append(out, at)
			}
		}
	})
	return out
}

func eachBatch(t *testing.T, p *Partition, to int64, f func(record.Batch)) {
	t.Helper()
	for at := p.LogStart(); at < to; {
		ranges, err := p.log.ReadOffsets(at, to, 1<<20, true)
		if err != nil {
			t.Fatal(err)
		}
		if len(ranges) == 0 {
			return // the log start stands inside a batch of an open transaction
		}
		for _, r := range ranges {
			b := make([]byte, r.Len)
			if _, err := r.File.ReadAt(b, r.Pos); err != nil {
				t.Fatal(err)
			}
			r.Release()
			for len(b) > 0 {
				x := record.Batch(b[:record.Batch(b).Size()])
				b = b[len(x):]
				f(x)
				at = x.LastOffset() + 1
			}
		}
	}
}

// readCommitted reads as Kafka's consumers do, in small fetches, each with the aborted transactions of its range.
func readCommitted(t *testing.T, p *Partition) []int64 {
	t.Helper()
	var out []int64
	start, stable := p.LogStart(), p.LastStableOffset()
	for at := start; at < stable; {
		ranges, err := p.log.ReadOffsets(at, stable, 300, true)
		if err != nil {
			t.Fatal(err)
		}
		if len(ranges) == 0 {
			break
		}
		e, err := p.log.Entry(ranges[len(ranges)-1].Last)
		if err != nil {
			t.Fatal(err)
		}
		pending, err := p.AbortedTxns(at, e.NextOffset)
		if err != nil {
			t.Fatal(err)
		}
		aborting := map[int64]bool{}
		for _, r := range ranges {
			b := make([]byte, r.Len)
			if _, err := r.File.ReadAt(b, r.Pos); err != nil {
				t.Fatal(err)
			}
			r.Release()
			for len(b) > 0 {
				x := record.Batch(b[:record.Batch(b).Size()])
				b = b[len(x):]
				pending = slices.DeleteFunc(pending, func(a AbortedTxn) bool {
					if a.FirstOffset <= x.LastOffset() {
						aborting[a.ProducerID] = true
						return true
					}
					return false
				})
				switch {
				case x.Control():
					delete(aborting, x.ProducerID())
				case x.Transactional() && aborting[x.ProducerID()]:
				default:
					for o := max(x.BaseOffset(), start); o <= x.LastOffset(); o++ {
						out = append(out, o)
					}
				}
				at = x.LastOffset() + 1
			}
		}
	}
	return out
}

// txnProducer is a producer of the property test. After an error it resynchronizes from the partition.
type txnProducer struct {
	id    int64
	epoch int16
	seq   int32 // -1: as a group coordinator
	open  bool
}

func (k *txnProducer) resync(p *Partition) {
	all, err := p.Producers()
	if err != nil {
		return
	}
	coordinator := k.seq < 0
	for _, s := range all {
		if s.ID == k.id {
			k.epoch, k.seq, k.open = s.Epoch, s.LastSequence+1, s.TxnStart >= 0
		}
	}
	if coordinator {
		k.seq = -1
	}
}

// Several producers run random transactions across leadership transfers, isolated leaders, restarts, snapshots and
// deleted records. On every replica, the last stable offset, the aborted transactions of any range, and what a consumer
// sees all match the model.
func TestTxnModel(t *testing.T) {
	seeds := uint64(12)
	if testing.Short() {
		seeds = 3
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { txnModelOnce(t, rand.New(rand.NewPCG(seed, 7))) })
		})
	}
}

func txnModelOnce(t *testing.T, rnd *rand.Rand) {
	c := newTestCluster(t, 3)
	c.topic.SegmentBytes = 3000
	c.machine = true
	c.startAll()
	model := newTxnModel()
	producers := []*txnProducer{{id: 1}, {id: 2}, {id: 3}, {id: 4, seq: -1}}
	coordinatorEpoch := int32(0)
	for range 150 {
		l := c.leader()
		k := producers[rnd.IntN(len(producers))]
		n := 1 + rnd.IntN(3)
		failed := func(r AppendResult) bool {
			if r.Err != nil {
				if p := c.leading(); p != nil {
					for _, k := range producers {
						k.resync(p)
					}
				}
			}
			return r.Err != nil
		}
		switch rnd.IntN(20) {
		case 0, 1, 2, 3, 4, 5, 6, 7:
			g := l.p.BeginTxnVerification(k.id, k.epoch)
			if failed(l.p.AppendTxn(txnBatch(n, k.id, k.epoch, k.seq, "t"), -1, g, 20*time.Second).Result()) {
				continue
			}
			k.open = true
			if k.seq >= 0 {
				k.seq += int32(n)
			}
		case 8, 9, 10, 11, 12, 13:
			m := Marker{ProducerID: k.id, ProducerEpoch: k.epoch, Commit: rnd.IntN(2) == 0, CoordinatorEpoch: coordinatorEpoch}
			if rnd.IntN(2) == 0 {
				m.ProducerEpoch, m.TransactionVersion = m.ProducerEpoch+1, 2
			}
			if failed(l.p.AppendMarker(context.Background(), m, 20*time.Second).Result()) {
				continue
			}
			k.open = false
			if k.epoch < m.ProducerEpoch && k.seq >= 0 {
				k.seq = 0
			}
			k.epoch = m.ProducerEpoch
		case 14:
			c.append(l, batch(n, -1, 0, 0, strings.Repeat("x", rnd.IntN(500))))
		case 15:
			_ = l.p.TransferLeadership(t.Context(), c.members[rnd.IntN(3)].r)
		case 16: // appends that are truncated later
			for _, m := range c.members {
				c.net.setCut(l.r, m.r, true)
			}
			g := l.p.BeginTxnVerification(k.id, k.epoch)
			l.p.AppendTxn(txnBatch(n, k.id, k.epoch, k.seq, "in vain"), -1, g, time.Second)
			m := Marker{ProducerID: producers[0].id, ProducerEpoch: producers[0].epoch + 1, Commit: true}
			l.p.AppendMarker(context.Background(), m, time.Second)
			time.Sleep(time.Duration(rnd.IntN(20)) * time.Second)
			for _, m := range c.members {
				c.net.setCut(l.r, m.r, false)
			}
			c.converge() // its own entries may win
			for _, k := range producers {
				k.resync(c.leader().p)
			}
		case 17:
			coordinatorEpoch++
			m := c.members[rnd.IntN(3)]
			c.stop(m)
			c.start(m)
		case 18:
			c.converge()
			l = c.leader()
			model.follow(t, l.p)
			if hw := l.p.HighWatermark(); hw > 0 {
				if _, err := l.p.DeleteRecords(t.Context(), l.p.LogStart()+rnd.Int64N(hw-l.p.LogStart()+1)); err != nil {
					t.Fatal(err)
				}
			}
		case 19:
			c.converge()
			model.follow(t, c.leader().p)
			for _, m := range c.members {
				model.compare(t, m.p, rnd)
			}
		}
	}
	c.converge()
	model.follow(t, c.leader().p)
	open, aborted := len(model.current), 0
	for _, x := range model.all {
		if x.abort {
			aborted++
		}
	}
	t.Logf("%d transactions, %d open, %d aborted, log %d..%d", len(model.all), open, aborted, c.leader().p.LogStart(), model.end)
	if len(model.all) < 10 || aborted < 3 {
		t.Error("too few transactions to say anything")
	}
	for _, m := range c.members {
		model.compare(t, m.p, rnd)
	}
	c.sameState()
	// A replica that begins with nothing, from the leader's checkpoint and the entries behind it.
	lost := c.members[0]
	if l := c.leader(); l == lost {
		lost = c.members[1]
	}
	c.stop(lost)
	lost.votes, lost.boot, lost.dir = newVotes(), false, t.TempDir()
	c.start(lost)
	c.converge()
	model.compare(t, lost.p, rnd)
	c.sameState()
	c.stopAll()
}

// A late offset commit of an abandoned transaction does not become part of the producer's next transaction.
func TestLateOffsetsOfATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.machine = true
		c.startAll()
		l := c.leader()
		offsets := func(g TxnGuard) error {
			b := record.Builder{Transactional: true, HasProducer: true, ProducerID: 9, BaseSequence: -1}
			b.Add(1000, []byte("k"), []byte("v"))
			return l.p.AppendTxn(b.Build(), -1, g, time.Minute).Result().Err
		}
		end := Marker{ProducerID: 9, Commit: true, CoordinatorEpoch: 3}
		testkit.Must(t, offsets(l.p.BeginTxnVerification(9, 0)))
		c.mark(l, end)
		late := l.p.BeginTxnVerification(9, 0)
		c.mark(l, end) // of a transaction that has nothing here
		testkit.Must(t, offsets(l.p.BeginTxnVerification(9, 0)))
		if err := offsets(late); !errors.Is(err, ErrInvalidTxnState) {
			t.Errorf("late offsets: %v", err)
		}
	})
}

// Kafka's transaction rules, one after another, on one replica.
func TestTxnRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.machine = true
		c.startAll()
		l := c.leader()
		p := l.p
		marker := func(m Marker) error { return p.AppendMarker(context.Background(), m, time.Minute).Result().Err }
		is := func(what string, got, want error) {
			t.Helper()
			if !errors.Is(got, want) || (want == nil && got != nil) {
				t.Errorf("%s: %v, expected %v", what, got, want)
			}
		}
		offsets := func(hw, stable int64) {
			t.Helper()
			if s := p.Status(); s.HighWatermark != hw || s.LastStable != stable {
				t.Errorf("high watermark %d, last stable offset %d, expected %d and %d", s.HighWatermark, s.LastStable, hw, stable)
			}
		}
		appendErr := func(b record.Batch, g TxnGuard) error { return p.AppendTxn(b, -1, g, time.Minute).Result().Err }

		is("without verification", appendErr(txnBatch(1, 1, 0, 0, "a"), TxnGuard{}), ErrInvalidTxnState)
		is("without verification", p.Append(txnBatch(1, 1, 0, 0, "a"), -1, time.Minute).Result().Err, ErrInvalidTxnState)
		is("another producer's guard", appendErr(txnBatch(1, 1, 0, 0, "a"), p.BeginTxnVerification(2, 0)), ErrInvalidTxnState)
		is("another epoch's guard", appendErr(txnBatch(1, 1, 0, 0, "a"), p.BeginTxnVerification(1, 1)), ErrInvalidTxnState)
		if p.TxnOngoing(1, 0) {
			t.Error("a refused batch began a transaction")
		}
		c.append(l, batch(2, -1, 0, 0, "x"))
		offsets(2, 2)
		g := p.BeginTxnVerification(1, 0)
		is("verified", appendErr(txnBatch(2, 1, 0, 0, "a"), g), nil)
		offsets(4, 2)
		is("the second", p.Append(txnBatch(1, 1, 0, 2, "a"), -1, time.Minute).Result().Err, nil)
		is("repeated", appendErr(txnBatch(1, 1, 0, 2, "a"), TxnGuard{}), nil)
		is("a gap", appendErr(txnBatch(1, 1, 0, 5, "a"), TxnGuard{}), ErrOutOfOrderSequence)
		is("outside the transaction", p.Append(batch(1, 1, 0, 3, "a"), -1, time.Minute).Result().Err, ErrInvalidTxnState)
		offsets(5, 2)
		if !p.TxnOngoing(1, 0) || p.TxnOngoing(1, 1) || p.TxnOngoing(2, 0) {
			t.Error("TxnOngoing")
		}
		read := func(at int64) ReadResult {
			t.Helper()
			r, err := p.Read(ReadRequest{Offset: at, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, MinOne: true, ReadCommitted: true})
			if err != nil {
				t.Fatal(err)
			}
			r.Release()
			return r
		}
		if r := read(2); r.Bytes != 0 || r.LastStableOffset != 2 || r.HighWatermark != 5 {
			t.Errorf("an open transaction was read: %+v", r)
		}
		// The end of the transaction wakes the waiting readers.
		changed := p.Changed()
		is("abort", marker(Marker{ProducerID: 1, ProducerEpoch: 0, CoordinatorEpoch: 3}), nil)
		select {
		case <-changed:
		default:
			t.Error("nobody was woken")
		}
		offsets(6, 6)
		if r := read(0); !slices.Equal(r.Aborted, []AbortedTxn{{1, 2}}) || r.Bytes == 0 {
			t.Errorf("%+v", r)
		}
		is("the same again", marker(Marker{ProducerID: 1, ProducerEpoch: 0, CoordinatorEpoch: 3}), nil)
		offsets(6, 6)
		is("an older coordinator", marker(Marker{ProducerID: 1, ProducerEpoch: 0, CoordinatorEpoch: 2}), ErrCoordinatorFenced)
		is("a newer coordinator", marker(Marker{ProducerID: 1, ProducerEpoch: 0, CoordinatorEpoch: 4}), nil)
		offsets(7, 7)
		is("a late batch", appendErr(txnBatch(1, 1, 0, 3, "late"), g), ErrInvalidTxnState)
		// With transaction version 1, the epoch and its sequence numbers continue.
		is("the next", appendErr(txnBatch(1, 1, 0, 3, "b"), p.BeginTxnVerification(1, 0)), nil)
		offsets(8, 7)
		is("no epoch", marker(Marker{ProducerID: 1, ProducerEpoch: -1, CoordinatorEpoch: 4}), ErrCorrupt)
		is("no producer", marker(Marker{ProducerID: -1, CoordinatorEpoch: 4}), ErrCorrupt)
		is("a late marker of version 2", marker(Marker{ProducerID: 1, ProducerEpoch: 0, CoordinatorEpoch: 4, TransactionVersion: 2}), ErrProducerFenced)
		is("the marker's epoch is above", marker(Marker{ProducerID: 1, ProducerEpoch: 1, Commit: true, CoordinatorEpoch: 4, TransactionVersion: 2}), nil)
		offsets(9, 9)
		is("again, from another coordinator", marker(Marker{ProducerID: 1, ProducerEpoch: 1, Commit: true, CoordinatorEpoch: 5, TransactionVersion: 2}), nil)
		offsets(9, 9)
		is("an older marker", marker(Marker{ProducerID: 1, ProducerEpoch: 0, CoordinatorEpoch: 9}), ErrProducerFenced)
		is("the old epoch", appendErr(txnBatch(1, 1, 0, 4, "z"), p.BeginTxnVerification(1, 0)), ErrProducerFenced)
		is("the new epoch begins at 0", appendErr(txnBatch(1, 1, 1, 4, "z"), p.BeginTxnVerification(1, 1)), ErrOutOfOrderSequence)
		is("the new epoch", appendErr(txnBatch(1, 1, 1, 0, "c"), p.BeginTxnVerification(1, 1)), nil)
		offsets(10, 9)
		// A marker of a producer that is not known fences.
		is("unknown", marker(Marker{ProducerID: 7, ProducerEpoch: 5}), nil)
		is("fenced", appendErr(txnBatch(1, 7, 4, 0, "z"), p.BeginTxnVerification(7, 4)), ErrProducerFenced)
		offsets(11, 9)
		// A marker in between voids a verification, also one that finds nothing to do.
		g = p.BeginTxnVerification(7, 5)
		if p.Voided(g) {
			t.Error("voided before the marker")
		}
		is("nothing to do", marker(Marker{ProducerID: 7, ProducerEpoch: 5}), nil)
		if !p.Voided(g) || p.Voided(p.BeginTxnVerification(7, 5)) {
			t.Error("the marker voids what began before it, and nothing else")
		}
		is("voided", appendErr(txnBatch(1, 7, 5, 0, "z"), g), ErrInvalidTxnState)
		g = p.BeginTxnVerification(8, 0)
		is("unknown", marker(Marker{ProducerID: 8}), nil)
		is("voided", appendErr(txnBatch(1, 8, 0, 0, "z"), g), ErrInvalidTxnState)
		// A coordinator's batches have no sequence numbers, and none of them is a duplicate.
		for range 2 {
			is("offsets", appendErr(txnBatch(1, 9, 0, -1, "o"), p.BeginTxnVerification(9, 0)), nil)
		}
		offsets(14, 9)
		is("commit", marker(Marker{ProducerID: 9, Commit: true}), nil)
		offsets(15, 9)
		// Deleting the records of an open transaction advances the last stable offset, but the producer's transaction
		// stays open.
		if _, err := p.DeleteRecords(t.Context(), 12); err != nil {
			t.Fatal(err)
		}
		offsets(15, 12)
		is("abort", marker(Marker{ProducerID: 1, ProducerEpoch: 2, TransactionVersion: 2, CoordinatorEpoch: 5}), nil)
		offsets(16, 16)
		if records, _ := l.mach.values(); records != 16 {
			t.Errorf("the state machine saw %d records, markers among them", records)
		}
		states, err := p.Producers()
		if err != nil || len(states) != 4 || states[0] != (ProducerState{1, 2, -1, states[0].LastTimestamp, 5, -1}) ||
			states[3] != (ProducerState{9, 0, -1, states[3].LastTimestamp, 0, -1}) || states[0].LastTimestamp < 2000 {
			t.Errorf("%+v, %v", states, err)
		}
		is("a client's control batch", p.Append(record.BuildControl(1, 2, 1, true, 5), -1, time.Minute).Result().Err, ErrCorrupt)
		c.stopAll()
	})
}

// A marker that is repeated while the first is in flight waits for that one. Each batch is checked against those in
// flight.
func TestTxnInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.net.delay = func() time.Duration { return 50 * time.Millisecond }
		c.startAll()
		p := c.leader().p
		g := p.BeginTxnVerification(1, 0)
		a := p.AppendTxn(txnBatch(1, 1, 0, 0, "a"), -1, g, time.Minute)
		if !p.TxnOngoing(1, 0) {
			t.Error("a transaction in flight is not known")
		}
		b := p.AppendTxn(txnBatch(1, 1, 0, 1, "b"), -1, TxnGuard{}, time.Minute)
		m := Marker{ProducerID: 1, ProducerEpoch: 0, Commit: true}
		first := p.AppendMarker(context.Background(), m, time.Minute)
		again := p.AppendMarker(context.Background(), m, time.Minute)
		late := p.AppendTxn(txnBatch(1, 1, 0, 2, "late"), -1, g, time.Minute)
		if p.TxnOngoing(1, 0) {
			t.Error("a marker in flight is not known")
		}
		select {
		case <-again.Done():
			t.Error("the second marker was answered before the first")
		default:
		}
		for i, w := range []*Pending{a, b, first, again} {
			if r := w.Result(); r.Err != nil || r.BaseOffset != int64(min(i, 2)) {
				t.Errorf("%d: %+v", i, r)
			}
		}
		if r := late.Result(); !errors.Is(r.Err, ErrInvalidTxnState) {
			t.Errorf("a batch behind the marker: %+v", r)
		}
		if hw, stable := p.HighWatermark(), p.LastStableOffset(); hw != 3 || stable != 3 {
			t.Errorf("high watermark %d, last stable offset %d", hw, stable)
		}
		c.stopAll()
	})
}

// Rule 16: only a verified leader may answer that a marker is redundant. A deposed one does not know which transactions
// have begun since.
func TestRule16StaleLeaderSaysOfNoMarkerThatItIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		old := c.leader()
		c.appendTxn(old, txnBatch(1, 1, 0, 0, "a"))
		m := Marker{ProducerID: 1, Commit: true}
		c.mark(old, m)
		c.converge()
		for _, x := range c.members {
			c.net.setCut(old.r, x.r, true)
		}
		var w *Pending
		var others []*member
		for _, x := range c.members {
			if x != old {
				others = append(others, x)
			}
		}
		w = old.p.AppendMarker(context.Background(), m, time.Minute)
		l := c.leader(others...)
		c.appendTxn(l, txnBatch(1, 1, 0, 1, "b"))
		if r := w.Result(); r.Err == nil {
			t.Errorf("%+v", r)
		}
		if p := l.p; p.LastStableOffset() != 2 || p.HighWatermark() != 3 {
			t.Errorf("%+v", p.Status())
		}
		for _, x := range c.members {
			c.net.setCut(old.r, x.r, false)
		}
		c.stopAll()
	})
}

// Producers with an open transaction expire neither by age nor by number.
func TestTxnProducersStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.mod = func(o *Options) { o.MaxProducers = 9 } // so few that none is exempt as one of the most recent
		c.startAll()
		l := c.leader()
		for id := range int64(12) {
			c.appendTxn(l, txnBatch(1, id, 0, 0, "a"))
		}
		for id := range int64(5) {
			c.append(l, batch(1, 100+id, 0, 0, "x"))
		}
		time.Sleep(3 * 24 * time.Hour)
		states, err := l.p.Producers()
		if err != nil || len(states) != 12 || states[11].ID != 11 {
			t.Fatalf("%d producers are known: %+v, %v", len(states), states, err)
		}
		// A guard that a marker has invalidated stays invalid after its producer has expired.
		g := l.p.BeginTxnVerification(0, 0)
		for id := range int64(12) {
			c.mark(l, Marker{ProducerID: id})
		}
		time.Sleep(3 * 24 * time.Hour)
		if states, _ = l.p.Producers(); len(states) != 0 {
			t.Fatalf("%d producers are known", len(states))
		}
		if r := l.p.AppendTxn(txnBatch(1, 0, 0, 0, "late"), -1, g, time.Minute).Result(); !errors.Is(r.Err, ErrInvalidTxnState) {
			t.Errorf("%+v", r)
		}
		c.stopAll()
	})
}

// The index is limited, and dropped entries are found in the log.
func TestAbortedIndexIsBounded(t *testing.T) {
	var s txnState
	for i := range int64(3 * maxAborted) {
		s.begin(1, 10*i)
		s.end(1, 10*i, 10*i+5, i%3 != 0)
		if len(s.aborted) > maxAborted {
			t.Fatalf("%d aborted transactions", len(s.aborted))
		}
	}
	if s.floor == 0 || s.aborted[0].last < s.floor || len(s.overlapping(s.floor, s.floor+100)) == 0 {
		t.Fatalf("floor %d, first %+v", s.floor, s.aborted[0])
	}
	s.prune(10 * 3 * maxAborted)
	if len(s.aborted) != 0 {
		t.Fatalf("%d aborted transactions below the log start", len(s.aborted))
	}
}

// A guard does not outlive its leadership, because another leader may have appended the marker meanwhile.
func TestTxnGuardIsForOneTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		first := c.leader()
		c.appendTxn(first, txnBatch(1, 1, 0, 0, "a"))
		g := first.p.BeginTxnVerification(2, 0)
		for _, m := range c.members {
			if m != first {
				c.elect(m)
				break
			}
		}
		c.append(c.leader(), batch(1, -1, 0, 0, "x"))
		none := first.p.BeginTxnVerification(2, 0)
		c.elect(first)
		for what, g := range map[string]TxnGuard{"of a term before": g, "of no leadership": none} {
			if r := first.p.AppendTxn(txnBatch(1, 2, 0, 0, "b"), -1, g, time.Minute).Result(); !errors.Is(r.Err, ErrNotLeader) {
				t.Errorf("%s: %+v", what, r)
			}
		}
		c.appendTxn(first, txnBatch(1, 2, 0, 0, "b"))
		c.stopAll()
	})
}
