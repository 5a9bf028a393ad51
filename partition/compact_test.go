package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// keyed is a record as the model remembers it.
type keyed struct {
	offset     int64
	key, value string
	tombstone  bool
}

// keyModel records everything that was written, and the outcome of each transaction.
type keyModel struct {
	records []keyed
	aborted map[int64]bool // by offset
}

// last is the last committed record of each key below an offset.
func (m *keyModel) last(end int64) map[string]keyed {
	out := map[string]keyed{}
	for _, r := range m.records {
		if !m.aborted[r.offset] && r.offset < end {
			out[r.key] = r
		}
	}
	return out
}

func (m *keyModel) at(offset int64) (keyed, bool) {
	i, ok := slices.BinarySearchFunc(m.records, offset, func(r keyed, o int64) int { return int(min(max(r.offset-o, -1), 1)) })
	if !ok {
		return keyed{}, false
	}
	return m.records[i], true
}

// visible returns, in order, the records that a read_committed consumer gets from this replica. Gaps must not stop it.
func visible(t *testing.T, p *Partition, stable int64) []keyed {
	t.Helper()
	var out []keyed
	start := p.LogStart()
	all, err := p.AbortedTxns(start, stable)
	testkit.Must(t, err)
	walk := abortedWalk{}
	walk.reset(all)
	for at := start; at < stable; {
		ranges, err := p.log.ReadOffsets(at, stable, 5000, true)
		testkit.Must(t, err)
		if len(ranges) == 0 {
			t.Fatalf("%s: a reader at offset %d gets nothing, the last stable offset is %d", p.o.Self, at, stable)
		}
		for _, r := range ranges {
			b := make([]byte, r.Len)
			_, err := r.File.ReadAt(b, r.Pos)
			testkit.Must(t, err)
			r.Release()
			for len(b) > 0 {
				x, err := record.Check(b)
				testkit.Must(t, err)
				b = b[len(x):]
				at = x.NextOffset()
				if aborted := walk.aborted(x); aborted || x.Control() {
					continue
				}
				testkit.Must(t, record.ForEach(x, record.Limits{}, func(r *record.Record) bool {
					out = append(out, keyed{r.Offset, string(r.Key), string(r.Value), r.Value == nil})
					return true
				}))
			}
		}
	}
	return out
}

// check compares a replica's remaining records with the model. In the compacted part, every key has one record.
func (m *keyModel) check(t *testing.T, p *Partition) {
	t.Helper()
	end := p.LastStableOffset()
	got := visible(t, p, end)
	left := map[string]keyed{}
	cleaned := p.Compactor().CleanedOffset()
	below := map[string]int{}
	for _, r := range got {
		want, ok := m.at(r.offset)
		if !ok || want != r {
			t.Fatalf("%s: record %+v, was %+v", p.o.Self, r, want)
		}
		if m.aborted[r.offset] {
			t.Fatalf("%s: an aborted record is visible: %+v", p.o.Self, r)
		}
		if r.tombstone && r.offset < p.log.Cleaned().Horizon && r != got[len(got)-1] {
			t.Fatalf("%s: tombstone %+v below the horizon %d", p.o.Self, r, p.log.Cleaned().Horizon)
		}
		left[r.key] = r
		if r.offset < cleaned {
			if below[r.key]++; below[r.key] > 1 {
				t.Fatalf("%s: key %q has several records below %d, up to where the log is compacted", p.o.Self, r.key, cleaned)
			}
		}
	}
	for key, want := range m.last(end) {
		have, ok := left[key]
		switch {
		case want.tombstone && !ok: // the tombstone and all earlier records are removed
		case have != want:
			t.Fatalf("%s: the last record of %q is %+v %v, want %+v", p.o.Self, key, have, ok, want)
		}
	}
}

// keyBatch builds a batch with some keys, transactional if txn is set. The other codecs start goroutines, which
// synctest does not allow; record.TestFilter covers them.
func keyBatch(rnd *rand.Rand, k *txnProducer, txn bool) (record.Batch, []keyed) {
	b := record.Builder{Codec: int8(rnd.IntN(3)), Transactional: txn}
	if k != nil {
		b.HasProducer, b.ProducerID, b.ProducerEpoch, b.BaseSequence = true, k.id, k.epoch, k.seq
	}
	var out []keyed
	for i := range 1 + rnd.IntN(4) {
		r := keyed{offset: int64(i), key: fmt.Sprintf("key-%d", rnd.IntN(12))}
		if rnd.IntN(4) == 0 {
			r.tombstone = true
			b.Add(1000, []byte(r.key), nil)
		} else {
			r.value = fmt.Sprintf("value-%0*d", 5+rnd.IntN(60), rnd.Uint32())
			b.Add(1000, []byte(r.key), []byte(r.value))
		}
		out = append(out, r)
	}
	return b.Build(), out
}

func compactTopic(c *testCluster) {
	c.topic.SegmentBytes, c.topic.IndexIntervalBytes = 1500, 200
	c.topic.CleanupDelete, c.topic.CleanupCompact = false, true
	c.topic.DeleteRetention = time.Minute
	c.topic.MinCleanableRatio = 0
}

func cleaner(bytes int64) Cleaner {
	return Cleaner{BufferBytes: bytes, Load: 0.9, Pace: func(int, <-chan struct{}) error { return nil }}
}

func (c *testCluster) clean(m *member) Cleaned {
	c.t.Helper()
	m.p.captureIdle()
	m.p.applyMu.Lock() // a replica that catches up starts checkpoints, which must not race with Wait
	m.p.life.bg.Wait()
	m.p.applyMu.Unlock()
	done, err := m.p.Compactor().Clean(cleaner(1))
	if err != nil {
		c.t.Fatalf("clean %s: %v", m.r, err)
	}
	return done
}

// purge does the periodic work of the cleaner on the leader's broker.
func (c *testCluster) purge() {
	c.t.Helper()
	p := c.leading()
	if p == nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	_ = p.Compactor().Purge(ctx, func(r Replica) (int64, bool) {
		for _, m := range c.members {
			if m.r == r && m.p != nil {
				return m.p.Compactor().CleanedOffset(), true
			}
		}
		return 0, false
	})
}

// joinNew adds an empty replica to the group.
func (c *testCluster) joinNew() *member {
	c.t.Helper()
	id := uint64(100 + len(c.members))
	m := &member{
		r: Replica{Node: int32(len(c.members) + 1), ID: id}, dir: filepath.Join(c.t.TempDir(), "topic-0"), votes: raft.NewInmemStore(),
	}
	c.members = append(c.members, m)
	c.start(m)
	c.until("the new replica to be a member", func() bool {
		l := c.leader()
		return l.p.Group().Raft().AddVoter(m.r.ServerID(), raft.ServerAddress(m.r.String()), 0, 10*time.Second).Error() == nil
	})
	return m
}

// stateOf returns a replica's applied state without the index of aborted transactions, which depends on compaction.
func stateOf(t *testing.T, p *Partition) []byte {
	t.Helper()
	c, _, err := p.capture(p.applied.Load())
	testkit.Must(t, err)
	c.txns.aborted, c.txns.floor = nil, 0
	return c.encode()
}

// Random keys, tombstones and transactions are written while replicas compact independently, restart, lead or join. On
// each replica, the last committed record of every key is at its offset, no deleted key reappears, and the producer and
// transaction state is the same.
func TestCompaction(t *testing.T) {
	seeds := uint64(4)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { compactionOnce(t, rand.New(rand.NewPCG(seed, 11))) })
		})
	}
}

func compactionOnce(t *testing.T, rnd *rand.Rand) {
	c := newTestCluster(t, 3)
	compactTopic(c)
	c.startAll()
	model := &keyModel{aborted: map[int64]bool{}}
	producers := []*txnProducer{{id: 1}, {id: 2}, {id: 3}}
	open := map[int64][]int64{} // producer -> offsets of its open transaction
	add := func(base int64, rs []keyed) {
		for _, r := range rs {
			r.offset += base
			model.records = append(model.records, r)
		}
	}
	end := func(k *txnProducer, commit bool) {
		if !k.open {
			return
		}
		c.mark(c.leader(), Marker{ProducerID: k.id, ProducerEpoch: k.epoch, Commit: commit})
		if !commit {
			for _, o := range open[k.id] {
				model.aborted[o] = true
			}
		}
		k.open = false
		delete(open, k.id)
	}
	for range 250 {
		l := c.leader()
		k := producers[rnd.IntN(len(producers))]
		switch rnd.IntN(24) {
		case 0, 1, 2, 3, 4, 5, 6:
			b, rs := keyBatch(rnd, nil, false)
			add(c.append(l, b), rs)
		case 7, 8, 9, 10: // idempotent or in a transaction, as the producer is
			b, rs := keyBatch(rnd, k, k.id < 3)
			var base int64
			if k.id < 3 {
				base = c.appendTxn(l, b)
				k.open = true
				for _, r := range rs {
					open[k.id] = append(open[k.id], base+r.offset)
				}
			} else {
				base = c.append(l, b)
			}
			k.seq += int32(len(rs))
			add(base, rs)
		case 11, 12, 13:
			end(k, rnd.IntN(2) == 0)
		case 14, 15, 16, 17:
			m := c.members[rnd.IntN(len(c.members))]
			hw := m.p.HighWatermark()
			c.clean(m)
			// A lagging replica may have received a range that the leader compacted with knowledge of newer records,
			// but no consumer reads there. A record that was last at the time of the compaction is kept, even if the
			// replica has caught up since.
			if hw == c.leader().p.HighWatermark() {
				model.check(t, m.p)
			}
		case 18, 19:
			time.Sleep(time.Duration(rnd.IntN(90)) * time.Second)
			c.purge()
		case 20:
			m := c.members[rnd.IntN(len(c.members))]
			c.stop(m)
			c.start(m)
		case 21:
			c.converge()
			c.elect(c.members[rnd.IntN(3)])
		case 22:
			if len(c.members) < 5 && rnd.IntN(3) == 0 {
				c.joinNew()
			}
		case 23:
			ids := []int64{k.id}
			if !k.open && rnd.IntN(3) == 0 { // as after producer.id.expiration.ms
				if _, err := l.p.propose(t.Context(), encodeExpire(ids, l.p.HighWatermark())); err == nil {
					k.epoch, k.seq = k.epoch+1, 0
				}
			}
		}
	}
	for _, k := range producers {
		end(k, true)
	}
	c.converge()
	for range 4 { // until everything removable is removed
		for _, m := range c.members {
			c.clean(m)
		}
		time.Sleep(2 * time.Minute)
		c.purge()
		c.converge()
	}
	c.joinNew()
	c.converge()
	for _, m := range c.members {
		model.check(t, m.p)
		if want, got := stateOf(t, c.members[0].p), stateOf(t, m.p); !bytes.Equal(want, got) {
			t.Errorf("the states of %s and %s differ:\n%x\n%x", c.members[0].r, m.r, want, got)
		}
	}
	sameEntries(t, c.members)
	if c.members[0].p.log.Cleaned().Horizon == 0 {
		t.Error("no tombstone was let go")
	}
}

// keyedBatch is one record for a key; value "": a tombstone.
func keyedBatch(key, value string) record.Batch {
	b := record.Builder{}
	if value == "" {
		b.Add(1000, []byte(key), nil)
	} else {
		b.Add(1000, []byte(key), []byte(value))
	}
	return b.Build()
}

// roll closes the active segment of a replica and keeps the checkpoint below the next, as an append that does not fit
// does.
func (c *testCluster) roll(m *member) {
	c.t.Helper()
	m.p.store.mu.Lock()
	err := m.p.log.Roll()
	m.p.store.mu.Unlock()
	testkit.Must(c.t, err)
}

// settleAll compacts the appended records on these replicas, and advances the horizon as far as possible.
func (c *testCluster) settleAll(members ...*member) {
	for range 4 {
		for _, m := range members {
			c.roll(m)
			c.clean(m)
		}
		time.Sleep(2 * time.Minute)
		c.purge()
	}
}

func find(records []keyed, key string) (found []keyed) {
	for _, r := range records {
		if r.key == key {
			found = append(found, r)
		}
	}
	return found
}

// Rule 20: a replica that was offline when a key was deleted still has its value, so the tombstone is kept for it.
func TestRule20TombstoneWaitsForALaggard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		c.append(l, keyedBatch("k", "v"))
		c.converge()
		away := c.members[0]
		if away == l {
			away = c.members[1]
		}
		c.stop(away)
		c.append(l, keyedBatch("k", ""))
		c.append(l, keyedBatch("other", "x"))
		var here []*member
		for _, m := range c.members {
			if m != away {
				here = append(here, m)
			}
		}
		c.settleAll(here...)
		c.start(away)
		c.converge()
		for _, m := range c.members {
			c.settleAll(m)
			if got := find(visible(t, m.p, m.p.LastStableOffset()), "k"); len(got) > 0 && !got[len(got)-1].tombstone {
				t.Errorf("%s: the deleted key is back: %+v", m.r, got)
			}
		}
		c.settleAll(c.members...)
		c.settleAll(c.members...)
		for _, m := range c.members {
			if got := find(visible(t, m.p, m.p.LastStableOffset()), "k"); len(got) > 0 {
				t.Errorf("%s: all are compacted past it, and the tombstone stays: %+v", m.r, got)
			}
		}
	})
}

// Rule 20: a new replica could get the value from an uncompacted replica, and the rest from a compacted leader without
// the tombstone.
func TestRule20TombstoneWaitsForAllToCompact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		c.append(l, keyedBatch("k", "v"))
		c.append(l, keyedBatch("k", ""))
		c.append(l, keyedBatch("other", "x"))
		c.converge()
		// The uncompacted replica must be a follower, because an uncompacted leader has no horizon to propose.
		followers := c.others(l)
		c.settleAll(l, followers[0])
		for _, m := range []*member{l, followers[0]} {
			if got := find(visible(t, m.p, m.p.LastStableOffset()), "k"); len(got) != 1 || !got[0].tombstone {
				t.Errorf("%s: %s is not compacted, and of the deleted key this is left: %+v", m.r, followers[1].r, got)
			}
		}
	})
}

// Rule 20: nothing at or above the last stable offset is compacted, because its visibility is not decided yet.
func TestRule20NothingAboveTheLastStableOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		c.append(l, keyedBatch("k", "v"))
		b := record.Builder{Transactional: true, HasProducer: true, ProducerID: 7}
		b.Add(1000, []byte("k"), []byte("not decided"))
		c.appendTxn(l, b.Build())
		c.append(l, keyedBatch("other", "x"))
		c.roll(l)
		c.append(l, keyedBatch("other", "y"))
		c.clean(l)
		c.mark(l, Marker{ProducerID: 7, Commit: false})
		if got := find(visible(t, l.p, l.p.LastStableOffset()), "k"); len(got) != 1 || got[0].value != "v" {
			t.Errorf("after the abort: %+v", got)
		}
	})
}

// TestCompactionEndsReadable: a consumer gets to the high watermark although nothing is left at the end of the log.
func TestCompactionEndsReadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		for i := range 30 {
			c.append(l, keyedBatch(fmt.Sprint(i%3), "v"))
		}
		for i := range 3 {
			c.append(l, keyedBatch(fmt.Sprint(i), ""))
		}
		c.settleAll(l)
		c.settleAll(l)
		if got := visible(t, l.p, l.p.HighWatermark()); len(got) != 1 || !got[0].tombstone { // it fails when a reader gets stuck
			t.Errorf("%+v", got)
		}
		if s := l.p.log.Segments(); len(s) > 2 {
			t.Errorf("%d segments", len(s))
		}
		b := record.Builder{} // a last batch that is almost entirely removable
		for range 50 {
			b.Add(1000, []byte("again"), []byte("v"))
		}
		end := c.append(l, b.Build()) + 50
		c.settleAll(l)
		if got := find(visible(t, l.p, l.p.HighWatermark()), "again"); len(got) != 1 || got[0].offset != end-1 {
			t.Errorf("%+v", got)
		}
	})
}

// An aborted batch directly below the last stable offset is not needed, not even for the producer state. Readers must
// still get past it.
func TestCompactionEndsReadableBelowATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		c.append(l, keyedBatch("k", "v"))
		aborted := record.Builder{Transactional: true, HasProducer: true, ProducerID: 7}
		aborted.Add(1000, []byte("k"), []byte("aborted"))
		c.appendTxn(l, aborted.Build())
		c.roll(l)
		open := record.Builder{Transactional: true, HasProducer: true, ProducerID: 8}
		open.Add(1000, []byte("k"), []byte("open"))
		c.appendTxn(l, open.Build())
		c.mark(l, Marker{ProducerID: 7, ProducerEpoch: 1, TransactionVersion: 2})
		c.clean(l)
		if got := visible(t, l.p, l.p.LastStableOffset()); len(got) != 1 || got[0].value != "v" { // it fails when a reader gets stuck
			t.Errorf("%+v", got)
		}
	})
}

// A failed sync of compaction's output is not corruption. The log is unchanged, and is compacted later.
func TestCompactionAfterAFailedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		disk := c.disks()[c.members[0]]
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 40)
		refused := 0
		disk.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpSync && strings.HasSuffix(name, ".cleaned") && refused == 0 {
				refused++
				return syscall.EIO
			}
			return nil
		})
		l.p.captureIdle()
		l.p.applyMu.Lock()
		l.p.life.bg.Wait()
		l.p.applyMu.Unlock()
		if _, err := l.p.Compactor().Clean(cleaner(1)); err == nil || refused == 0 {
			t.Fatalf("%v after %d failures", err, refused)
		}
		if err := l.p.Err(); err != nil {
			t.Fatalf("the replica stopped: %v", err)
		}
		c.clean(l)
	})
}

// Keys that do not fit into the map need several passes, with the same result.
func TestCompactionInPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		const keys = 2500 // the smallest map holds 921
		for round := range 2 {
			for from := 0; from < keys; from += 50 {
				b := record.Builder{}
				for i := from; i < from+50; i++ {
					b.Add(1000, fmt.Append(nil, i), fmt.Append(nil, round))
				}
				c.append(l, b.Build())
			}
		}
		c.roll(l)
		c.append(l, keyedBatch("end", "x"))
		done := c.clean(l)
		if done.Passes < 4 {
			t.Errorf("%+v", done)
		}
		got := visible(t, l.p, l.p.HighWatermark())
		if len(got) != keys+1 {
			t.Errorf("%d records", len(got))
		}
		for _, r := range got[:keys] {
			if r.value != "1" {
				t.Fatalf("%+v", r)
			}
		}
		if d := l.p.Compactor().Status(); d.Due || d.Dirty != 0 {
			t.Errorf("%+v", d)
		}
	})
}

// A pass reads the log for keys only as far as they fit.
func TestCompactionReadsWhatFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		for from := 0; from < 5000; from += 50 { // the smallest map holds 921
			b := record.Builder{}
			for i := from; i < from+50; i++ {
				b.Add(1000, fmt.Append(nil, i), []byte("v"))
			}
			c.append(l, b.Build())
		}
		c.roll(l)
		l.p.captureIdle()
		synctest.Wait()
		r := l.p.compactor.cleanable()
		f, err := l.p.compactor.newPass(r, cleaner(1))
		testkit.Must(t, err)
		read := int64(0)
		testkit.Must(t, f.readKeys(func(n int) error {
			read += int64(n)
			return nil
		}))
		if f.end == 0 || f.end >= r.end {
			t.Fatalf("keys up to offset %d of %d fit", f.end, r.end)
		}
		if read == 0 || read > r.Dirty/2 {
			t.Errorf("read %d of %d bytes for the keys up to offset %d of %d", read, r.Dirty, f.end, r.end)
		}
		c.stopAll()
	})
}

// min.compaction.lag.ms keeps records uncompacted. max.compaction.lag.ms closes an idle segment, and makes a log due
// even if it is not dirty enough.
func TestCompactionLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.topic.SegmentBytes = 1 << 20
		c.topic.MinCompactionLag, c.topic.MaxCompactionLag, c.topic.MinCleanableRatio = time.Hour, 3*time.Hour, 1
		var jump atomic.Int64 // a jump of the clock, which is then not trusted
		c.mod = func(o *Options) {
			o.Now = func() time.Time { return time.Now().Add(time.Duration(jump.Load())) }
			o.ClockTrusted = func(time.Time) error {
				if jump.Load() != 0 {
					return errors.New("far from the others'")
				}
				return nil
			}
		}
		c.startAll()
		l := c.leader()
		add := func(value string) {
			b := record.Builder{}
			b.Add(time.Now().UnixMilli(), []byte("k"), []byte(value))
			c.append(l, b.Build())
		}
		add("1")
		add("2")
		add("3")
		testkit.Must(t, l.p.Compactor().Roll())
		if d := l.p.Compactor().Status(); d.Due || len(l.p.log.Segments()) != 1 {
			t.Fatalf("%+v", d)
		}
		c.roll(l)
		l.p.captureIdle()
		l.p.life.bg.Wait()
		if d := l.p.Compactor().Status(); d.Due || d.Dirty != 0 {
			t.Fatalf("younger than the minimum: %+v", d)
		}
		jump.Store(int64(25 * time.Hour))
		if d := l.p.Compactor().Status(); d.Due || d.Dirty != 0 {
			t.Fatalf("younger than the minimum, by a clock that nobody trusts: %+v", d)
		}
		jump.Store(0)
		time.Sleep(2 * time.Hour)
		if d := l.p.Compactor().Status(); d.Due || d.Dirty == 0 || d.Overdue {
			t.Fatalf("older than the minimum: %+v", d)
		}
		time.Sleep(2 * time.Hour)
		add("4")
		if d := l.p.Compactor().Status(); !d.Due || !d.Overdue {
			t.Fatalf("older than the maximum: %+v", d)
		}
		c.clean(l)
		if got := visible(t, l.p, l.p.HighWatermark()); len(got) != 2 {
			t.Fatalf("%+v", got)
		}
		time.Sleep(4 * time.Hour)
		testkit.Must(t, l.p.Compactor().Roll())
		l.p.Compactor().Status()
		l.p.life.bg.Wait()
		if d := l.p.Compactor().Status(); !d.Overdue || l.p.log.Segments()[0].Active {
			t.Fatalf("%+v", d)
		}
	})
}

// A record that is too large for a compacted topic may have been written before compaction was enabled.
func TestCompactionOfALargeRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		b := record.Builder{Codec: record.CodecGzip, Level: 1}
		b.Add(1000, []byte("large"), make([]byte, 128<<20))
		b.Add(1000, []byte("k"), []byte("1"))
		c.append(l, b.Build())
		c.append(l, keyedBatch("k", "2"))
		c.roll(l)
		c.append(l, keyedBatch("end", "x"))
		if done := c.clean(l); done.Records != 3 || done.Kept != 2 {
			t.Errorf("%+v", done)
		}
		c.stopAll()
	})
}

// sameEntries: replicas agree per index on term, and, where both hold a batch, on its offsets and its producer.
func sameEntries(t *testing.T, members []*member) {
	t.Helper()
	type fields struct {
		base, next, producer int64
		epoch                int16
		seq                  int32
		txn, control         bool
	}
	seen := map[uint64]fields{}
	for _, m := range members {
		next := uint64(1)
		testkit.Must(t, m.p.log.Scan(1, func(e segment.Entry) bool {
			if e.Index != next {
				t.Fatalf("%s: entry %d after %d", m.r, e.Index, next-1)
			}
			for ; next <= e.Last(); next++ {
				a, _ := members[0].p.log.Term(next)
				if b, ok := m.p.log.Term(next); !ok || a != b {
					t.Fatalf("%s: entry %d has term %d, not %d", m.r, next, b, a)
				}
			}
			if e.Type == segment.Batch {
				b := record.Batch(e.Header)
				f := fields{e.BaseOffset, e.NextOffset, b.ProducerID(), b.ProducerEpoch(), b.BaseSequence(), b.Transactional(), b.Control()}
				if have, ok := seen[e.Index]; ok && have != f {
					t.Fatalf("%s: entry %d is %+v, elsewhere %+v", m.r, e.Index, f, have)
				}
				seen[e.Index] = f
			}
			return true
		}))
	}
}

// copyLog copies the leader's entries up to last to a replica that was never started, as if an earlier leader had
// replicated them.
func (c *testCluster) copyLog(from, to *member, last uint64) {
	c.t.Helper()
	p := c.start(to)
	for at := uint64(1); at <= last; {
		var logs []*raft.Log
		for i := at; i <= last; i++ {
			var l raft.Log
			testkit.Must(c.t, from.p.store.GetLog(i, &l))
			logs = append(logs, &l)
		}
		frames, n, err := from.p.Group().EncodeEntries(nil, logs, 1<<20)
		testkit.Must(c.t, err)
		got, err := p.Group().DecodeEntries(at, n, frames)
		testkit.Must(c.t, err)
		testkit.Must(c.t, p.store.StoreLogs(got))
		at += uint64(n)
	}
	term, _ := p.log.Term(p.log.LastIndex())
	testkit.Must(c.t, to.votes.SetUint64([]byte(keyCurrentTerm), term))
	c.stop(to)
}

// openTxns is a state machine that knows which producers' transactions are not ended.
type openTxns struct{ producers map[int64]bool }

func (o *openTxns) Apply(_ segment.Entry, data []byte) any {
	if b := record.Batch(data); b.Control() {
		delete(o.producers, b.ProducerID())
	} else if b.Transactional() {
		o.producers[b.ProducerID()] = true
	}
	return nil
}
func (o *openTxns) Snapshot() []byte     { return nil }
func (o *openTxns) Restore([]byte) error { return nil }

// Rule 20: a new replica gets a transaction's batch from one leader, and continues with another leader that has removed
// the marker. The transaction must not stay open forever.
func TestRule20MarkerGoneBehindItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		compactTopic(c)
		c.startAll()
		slow, fast := c.members[0], c.members[1]
		c.elect(fast)
		c.append(fast, keyedBatch("other", "x"))
		b := record.Builder{Transactional: true, HasProducer: true, ProducerID: 7}
		b.Add(1000, []byte("k"), []byte("1"))
		c.appendTxn(fast, b.Build())
		begun := fast.p.log.LastIndex()
		c.mark(fast, Marker{ProducerID: 7, Commit: true})
		c.append(fast, keyedBatch("other", "y"))
		_, err := fast.p.propose(t.Context(), encodeExpire([]int64{7}, fast.p.HighWatermark()))
		testkit.Must(t, err)
		c.converge()
		c.settleAll(slow, fast)
		c.append(fast, keyedBatch("k", "2"))
		c.append(fast, keyedBatch("other", "z"))
		c.settleAll(fast)

		late := &member{r: Replica{Node: 3, ID: 102}, dir: filepath.Join(t.TempDir(), "topic-0"), votes: raft.NewInmemStore()}
		c.copyLog(slow, late, begun)
		machine := &openTxns{producers: map[int64]bool{}}
		c.mod = func(o *Options) { o.Machine = machine }
		c.members = append(c.members, late)
		c.start(late)
		testkit.Must(t, fast.p.Group().Raft().AddVoter(late.r.ServerID(), raft.ServerAddress(late.r.String()), 0, 10*time.Second).Error())
		c.append(fast, keyedBatch("end", "x"))
		c.converge()
		if got, want := late.p.LastStableOffset(), fast.p.LastStableOffset(); got != want {
			t.Errorf("the new replica's last stable offset is %d, the leader's %d", got, want)
		}
		if len(machine.producers) > 0 {
			t.Errorf("the state machine waits for the ends of %v", machine.producers)
		}
		c.sameState()
	})
}

// A tombstone takes effect although its producer earlier aborted a transaction that the full index of aborted
// transactions has dropped.
func TestCompactionBeyondTheIndexOfAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.startAll()
		l := c.leader()
		txn := func(seq int32, key, value string, commit bool) {
			b := record.Builder{Transactional: true, HasProducer: true, ProducerID: 7, BaseSequence: seq}
			if b.Add(1000, []byte(key), []byte(value)); value == "" {
				b = record.Builder{Transactional: true, HasProducer: true, ProducerID: 7, BaseSequence: seq}
				b.Add(1000, []byte(key), nil)
			}
			c.appendTxn(l, b.Build())
			c.mark(l, Marker{ProducerID: 7, Commit: commit})
		}
		txn(0, "other", "x", false)
		c.append(l, keyedBatch("other", "y"))
		c.settleAll(l)
		l.p.mu.Lock()
		l.p.producers.txns.dropAborted(len(l.p.producers.txns.aborted))
		l.p.mu.Unlock()
		c.append(l, keyedBatch("k", "v"))
		txn(1, "k", "", true)
		c.append(l, keyedBatch("other", "z"))
		c.settleAll(l)
		c.settleAll(l)
		if got := find(visible(t, l.p, l.p.LastStableOffset()), "k"); len(got) > 0 {
			t.Errorf("the deleted key is there: %+v", got)
		}
	})
}

// delete.retention.ms is not counted from the time of an untrusted clock.
func TestPurgeByATrustedClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.topic.DeleteRetention = time.Hour
		behind := true
		c.mod = func(o *Options) {
			o.Now = func() time.Time {
				if behind {
					return time.Now().Add(-48 * time.Hour)
				}
				return time.Now()
			}
			o.ClockTrusted = func(time.Time) error {
				if behind {
					return errors.New("the others say otherwise")
				}
				return nil
			}
		}
		c.startAll()
		l := c.leader()
		c.append(l, keyedBatch("k", "v"))
		c.append(l, keyedBatch("k", ""))
		c.append(l, keyedBatch("other", "x"))
		c.settleAll(l)
		behind = false
		c.settleAll(l)
		if got := find(visible(t, l.p, l.p.HighWatermark()), "k"); len(got) != 1 {
			t.Errorf("a tombstone is gone a few minutes after it was compacted: %+v", got)
		}
		time.Sleep(time.Hour)
		c.settleAll(l)
		if got := find(visible(t, l.p, l.p.HighWatermark()), "k"); len(got) > 0 {
			t.Errorf("the tombstone stays: %+v", got)
		}
	})
}

// After the newest checkpoint is lost, the cleanable range ends below the compacted offset. That offset must be kept,
// because the markers of the aborted transactions below it are gone.
func TestCompactionNeverForgetsItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.topic.SegmentBytes = 1000 // so that they are not merged
		c.startAll()
		l := c.leader()
		for i := range 3 {
			c.append(l, keyedBatch(fmt.Sprint(i), strings.Repeat("v", 900)))
			c.roll(l)
			l.p.captureIdle()
			l.p.life.bg.Wait()
		}
		c.clean(l)
		end, first := l.p.Compactor().CleanedOffset(), l.p.log.Segments()[0]
		if end <= first.NextOffset {
			t.Fatalf("compacted up to offset %d, the first segment ends at %d", end, first.NextOffset)
		}
		l.p.checkpoints.mu.Lock()
		clear(l.p.checkpoints.durable)
		l.p.checkpoints.durable[first.LastIndex] = true
		l.p.checkpoints.mu.Unlock()
		if _, err := l.p.compactor.cleanPass(cleaner(1), &Cleaned{}); err != nil {
			t.Fatal(err)
		}
		if now := l.p.Compactor().CleanedOffset(); now < end {
			t.Errorf("compacted up to offset %d, then %d", end, now)
		}
	})
}
