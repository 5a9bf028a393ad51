package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// tierStore is the object store of a test cluster, and does for its replicas what package cluster does.
type tierStore struct {
	c      *testCluster
	memory *remotetest.Memory
	faulty *remotetest.Faulty
}

// withTier makes the topic of a cluster tiered, with small segments and no local retention.
func withTier(c *testCluster) *tierStore {
	s := &tierStore{c: c, memory: &remotetest.Memory{}}
	s.faulty = remotetest.NewFaulty(s.memory)
	cache := tiered.NewCache(s.faulty, func() tiered.Limits { return tiered.Limits{Bytes: 8 << 20, Downloads: 4} })
	c.t.Cleanup(cache.Close)
	c.topic.SegmentBytes = 1000
	c.topic.Tier = config.Tier{Enabled: true, LocalTime: -1, LocalBytes: -1, CopyLagBytes: -1}
	others := c.mod
	c.mod = func(o *Options) {
		if others != nil {
			others(o)
		}
		o.TierCache = cache
	}
	return s
}

// tieredCluster starts n replicas on simulated disks, of which the first leads.
func tieredCluster(t *testing.T, n int) (*powered, *tierStore, *member) {
	c := newPowered(t, n, 1, true)
	s := withTier(c.testCluster)
	c.startAll()
	c.elect(c.members[0])
	return c, s, c.members[0]
}

func (s *tierStore) configure(change func(*config.Topic)) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	change(&s.c.topic)
}

// upload uploads everything that is due.
func (s *tierStore) upload(m *member) {
	s.c.t.Helper()
	for m.p.Tier().UploadDue(false) {
		_, err := m.p.Tier().Upload(context.Background(), s.faulty, "cluster", false)
		testkit.Must(s.c.t, err)
	}
}

// evict deletes all uploaded segments of the given replicas.
func (s *tierStore) evict(members ...*member) {
	s.c.t.Helper()
	for _, m := range members {
		_, err := m.p.Tier().Evict(context.Background(), 1<<40)
		testkit.Must(s.c.t, err)
	}
	synctest.Wait()
}

// archive uploads and evicts all closed segments, and checks that this was not nothing.
func (s *tierStore) archive(leader *member) {
	s.c.t.Helper()
	s.upload(leader)
	s.c.converge()
	for _, m := range s.c.members {
		if m.p != nil {
			s.evict(m)
		}
	}
	if leader.p.LocalStart() <= leader.p.LogStart() {
		s.c.t.Fatalf("no segment was evicted: %+v", leader.p.Status())
	}
}

// fetchTiered reads like a fetch that waits for downloads. It returns the batches, and has released the ranges.
func fetchTiered(p *Partition, r ReadRequest) (batches []record.Batch, res ReadResult, err error) {
	r.CurrentEpoch, r.LastFetchedEpoch, r.MinOne = -1, -1, true
	for {
		changed := p.Changed()
		if res, err = p.Read(r); !res.Downloading {
			break
		}
		<-changed
	}
	defer res.Release()
	for _, g := range res.Ranges {
		b := make([]byte, g.Len)
		if _, err := g.File.ReadAt(b, g.Pos); err != nil {
			return nil, res, err
		}
		for ; len(b) > 0; b = b[record.Batch(b).Size():] {
			batches = append(batches, b[:record.Batch(b).Size()])
		}
	}
	return batches, res, err
}

// wholeLog returns all batches of the leader, through fetches.
func wholeLog(t *testing.T, p *Partition) (all []byte) {
	t.Helper()
	for at := p.LogStart(); at < p.HighWatermark(); {
		batches, _, err := fetchTiered(p, ReadRequest{Offset: at, MaxBytes: 500})
		if err != nil || len(batches) == 0 {
			t.Fatalf("a fetch at offset %d returns %d batches: %v", at, len(batches), err)
		}
		all, at = append(all, slices.Concat(batches...)...), batches[len(batches)-1].NextOffset()
	}
	return all
}

// committedOffsets returns the base offsets of the batches that each kind of read_committed reader delivers.
func committedOffsets(t *testing.T, p *Partition, from int64) (fetched, copied, pinned []int64) {
	t.Helper()
	for at := from; at < p.LastStableOffset(); {
		batches, res, err := fetchTiered(p, ReadRequest{Offset: at, MaxBytes: 400, ReadCommitted: true})
		testkit.Must(t, err)
		for _, b := range batches {
			switch i := indexAborted(res.Aborted, b); {
			case b.Control() && i >= 0:
				res.Aborted = slices.Delete(res.Aborted, i, i+1)
			case !b.Control() && i < 0:
				fetched = append(fetched, b.BaseOffset())
			}
			at = b.NextOffset()
		}
	}
	iterate := func(headersOnly bool) (offsets []int64) {
		it := BatchIterator{Log: p, End: p.LastStableOffset(), ReadCommitted: true, HeadersOnly: headersOnly}
		defer it.Release()
		for at := from; at < it.End; {
			b, err := it.Seek(t.Context(), at)
			if err != nil || b == nil {
				t.Fatalf("a seek to offset %d returns %v, %v", at, b, err)
			}
			if !b.Control && !b.Aborted {
				offsets = append(offsets, b.First)
			}
			at = b.Last + 1
		}
		return offsets
	}
	return fetched, iterate(false), iterate(true)
}

// answers returns what a leader answers to all kinds of reads.
func answers(t *testing.T, p *Partition) (out []string) {
	t.Helper()
	out = append(out, fmt.Sprintf("log %d %x", p.LogStart(), wholeLog(t, p)))
	for from := p.LogStart(); from < p.HighWatermark(); from += 41 {
		out = append(out, fmt.Sprint(committedOffsets(t, p, from)))
	}
	for ts := int64(0); ts < 1100; ts += 37 {
		out = append(out, fmt.Sprint(p.OffsetForTime(t.Context(), ts)))
	}
	return append(out, fmt.Sprint(p.OffsetForMaxTime(t.Context())))
}

// Every kind of read gives the same answer after its records have moved to the store, also on a new leader whose
// segments end elsewhere, and when the log start lies inside a batch.
func TestTieredReadsEqualLocalReads(t *testing.T) {
	for seed := range uint64(4) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			c, s, l := tieredCluster(t, 3)
			sequences := map[int64]int32{}
			for i := range 150 {
				producer, records := rng.Int64N(3), 1+rng.IntN(3)
				b := record.Builder{Transactional: true, HasProducer: true, ProducerID: producer}
				b.BaseSequence = sequences[producer]
				for range records {
					b.Add(rng.Int64N(int64(100+6*i)), nil, []byte("value"))
				}
				c.appendTxn(l, b.Build())
				sequences[producer] += int32(records)
				if rng.IntN(4) == 0 {
					c.mark(l, Marker{ProducerID: producer, Commit: rng.IntN(2) == 0})
				}
				switch i {
				case 50:
					s.upload(l)
					testkit.Must(t, c.members[1].p.store.roll())
					l = c.members[1]
					c.elect(l)
				case 100:
					_, err := l.p.DeleteRecords(t.Context(), rng.Int64N(60))
					testkit.Must(t, err)
				}
			}
			want := answers(t, l.p)
			if s.faulty.Calls(remote.OpGet) > 0 {
				t.Error("local records were downloaded")
			}
			s.archive(l)
			c.sameState()
			if seed%2 == 0 { // as if later aborted transactions had pushed these out of the index
				l.p.mu.Lock()
				l.p.producers.txns.floor = l.p.LocalStart()
				l.p.mu.Unlock()
			}
			for i, got := range answers(t, l.p) {
				if got != want[i] {
					t.Fatalf("seed %d: answer %d is\n%.500s, want\n%.500s", seed, i, got, want[i])
				}
			}
			c.stopAll()
		})
	}
}

func TestLargestTimestampInTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 1)
		for _, ts := range []int64{900, 10, 700, 800, 20, 30, 40, 50, 60, 800, 70, 80, 90, 1, 2, 3} {
			var b record.Builder
			b.Add(ts, nil, make([]byte, 100))
			c.append(l, b.Build())
		}
		s.archive(l)
		for start, want := range []string{"0 900", "3 800", "3 800", "3 800", "9 800"} {
			_, err := l.p.DeleteRecords(t.Context(), int64(start))
			testkit.Must(t, err)
			if offset, ts, _, err := l.p.OffsetForMaxTime(t.Context()); fmt.Sprint(offset, ts) != want || err != nil {
				t.Errorf("from offset %d: %d at %d, %v; want %s", start, offset, ts, err, want)
			}
		}
	})
}

func TestRuleT1OnlyClosedAndStableSegmentsAreUploaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 1)
		c.fill(l, 1, 0, 2)
		if l.p.Tier().UploadDue(true) {
			t.Error("the active segment is due")
		}
		c.appendTxn(l, txnBatch(1, 2, 0, 0, "open"))
		c.fill(l, 1, 2, 20)
		if l.p.Tier().UploadDue(true) {
			t.Error("a segment with an open transaction is due")
		}
		c.mark(l, Marker{ProducerID: 2})
		pending := l.p.Tier().Status()
		s.upload(l)
		segments := l.p.log.Segments()
		if now := l.p.Tier().Status(); now.End != segments[len(segments)-1].BaseOffset || now.PendingBytes != 0 ||
			pending.PendingBytes < now.Bytes/2 || pending.PendingSince.IsZero() {
			t.Errorf("before the uploads: %+v; after them: %+v", pending, now)
		}
	})
}

func TestRuleT1DamagedSegmentIsNotUploaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 1)
		c.fill(l, 1, 0, 10)
		first := l.p.log.Segments()[0]
		testkit.Must(t, c.disks[l].Flip(first.Path, first.Size-10, 1))
		l.dead = true
		_, err := l.p.Tier().Upload(t.Context(), s.faulty, "cluster", false)
		if !IsDamage(err) || !IsDamage(l.p.Err()) || len(s.memory.Objects("")) > 0 {
			t.Errorf("the upload gives %v, and the replica has the error %v", err, l.p.Err())
		}
	})
}

func TestRuleT2OnlyContinuingObjectsCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 3)
		c.fill(l, 1, 0, 20)
		object := func(from, to int64) tiered.Object {
			return tiered.Object{From: from, To: to, StoredTo: to, Size: 100, FooterSize: 100}
		}
		reject := func(o tiered.Object) {
			t.Helper()
			was := l.p.Tier().Objects()
			testkit.Must(t, l.p.tier.propose(t.Context(), encodeUploaded(o)))
			if now := l.p.Tier().Objects(); !slices.Equal(was, now) {
				t.Fatalf("the offsets %d to %d were added to %+v", o.From, o.To, was)
			}
		}
		reject(object(5, 10))

		s.faulty.Set(remotetest.Fault{Err: remote.ErrDown, Applied: true})
		if _, err := l.p.Tier().Upload(t.Context(), s.faulty, "cluster", false); !errors.Is(err, remote.ErrDown) {
			t.Fatal(err)
		}
		if s.evict(l); l.p.Tier().Status().Objects != 0 || l.p.LocalStart() != 0 {
			t.Fatalf("a failed upload counts: %+v", l.p.Status())
		}
		s.faulty.Set(remotetest.Fault{})
		s.upload(l)
		end := l.p.Tier().Status().End
		for _, o := range []tiered.Object{object(0, end), object(end-1, end+1), object(end+1, end+2), object(end, 21)} {
			reject(o)
		}
		c.converge()
		c.sameState()
		c.stopAll()
	})
}

func TestRuleT3OnlyUploadedSegmentsAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 1)
		c.fill(l, 1, 0, 40)
		for range 3 {
			_, err := l.p.Tier().Upload(t.Context(), s.faulty, "cluster", false)
			testkit.Must(t, err)
		}
		objects := l.p.Tier().Objects()
		if freed, err := l.p.Tier().Evict(t.Context(), 0); freed != 0 || err != nil {
			t.Fatalf("without local retention, %d bytes are evicted: %v", freed, err)
		}
		_, err := l.p.Tier().Evict(t.Context(), 1)
		testkit.Must(t, err)
		if synctest.Wait(); l.p.LocalStart() != objects[0].To {
			t.Errorf("for one byte, the files now begin at offset %d", l.p.LocalStart())
		}
		s.configure(func(c *config.Topic) { c.Tier.LocalBytes = 0 })
		freed, err := l.p.Tier().Evict(t.Context(), 0)
		testkit.Must(t, err)
		if synctest.Wait(); l.p.LocalStart() != objects[2].To || l.p.LogStart() != 0 || freed > 2*1000 {
			t.Errorf("the list ends at offset %d: %+v", objects[2].To, l.p.Status())
		}
	})
}

// With flush.policy=replicated, the command that lists an object must be synced before its segment is deleted.
func TestRuleT3EvictedRecordsSurviveAPowerLoss(t *testing.T) {
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			c := newPowered(t, 1, seed, false)
			s, m := withTier(c.testCluster), c.members[0]
			c.startAll()
			c.fill(c.leader(), 1, 0, 12)
			want := wholeLog(t, m.p)
			s.archive(m)
			c.lose(false, m)
			top := c.rests(m)
			testkit.Must(t, Recover(c.options(m), top.Term+1, top.LastTerm, top.LastIndex))
			c.start(m)
			if got := wholeLog(t, c.leader().p); !bytes.Equal(got, want) {
				t.Errorf("seed %d: %d of %d bytes are left: %+v", seed, len(got), len(want), m.p.Status())
			}
		})
	}
}

// join starts an empty replica, and adds it to the group as a learner.
func (c *powered) join(l *member) *member {
	c.t.Helper()
	n := len(c.members)
	m := &member{r: Replica{Node: int32(n + 1), ID: uint64(200 + n)}, votes: raft.NewInmemStore()}
	c.mu.Lock()
	c.equip(m, uint64(n))
	c.mu.Unlock()
	c.members = append(c.members, m)
	c.start(m)
	testkit.Must(c.t, l.p.Group().Raft().AddNonvoter(m.r.ServerID(), raft.ServerAddress(m.r.String()), 0, 0).Error())
	return m
}

func TestNewReplicaSkipsTieredRecords(t *testing.T) {
	for _, x := range []struct{ short, evicted bool }{{true, false}, {true, true}, {false, false}, {false, true}} {
		synctest.Test(t, func(t *testing.T) {
			c := newPowered(t, 1, 1, true)
			s, l := withTier(c.testCluster), c.members[0]
			others := c.mod
			c.mod = func(o *Options) {
				others(o)
				o.ShortMoves = func() bool { return x.short }
			}
			c.startAll()
			c.fill(c.leader(), 1, 0, 20)
			if s.upload(l); x.evicted {
				s.evict(l)
			}
			c.fill(l, 1, 20, 20)
			s.upload(l)
			c.fill(l, 1, 40, 10)
			want, begin := wholeLog(t, l.p), l.p.LocalStart()
			if x.short {
				begin = l.p.Tier().Status().End
			}
			synctest.Wait() // checkpoints are written in the background
			m := c.join(l)
			c.converge()
			c.sameState()
			if m.p.LocalStart() != begin || m.p.LogStart() != 0 {
				t.Errorf("%+v: the files should begin at offset %d: %+v", x, begin, m.p.Status())
			}
			testkit.Must(t, l.p.Group().Raft().AddVoter(m.r.ServerID(), raft.ServerAddress(m.r.String()), 0, 0).Error())
			c.converge()
			c.stop(m)
			c.start(m)
			c.elect(m)
			s.archive(m)
			if !bytes.Equal(wholeLog(t, m.p), want) {
				t.Errorf("%+v: the new replica has another log", x)
			}
			c.stopAll()
		})
	}
}

// A new replica has the short snapshot and no later entry when a recovery chooses it. The list in the snapshot covers
// the earlier records, and also offsets that new records will now reuse.
func TestRuleT3SnapshotCarriesThePresentList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 2)
		old := c.members[1]
		c.fill(l, 1, 0, 13)
		c.converge()
		testkit.Must(t, old.p.store.roll()) // inside a segment of the leader
		want := wholeLog(t, l.p)
		c.fill(l, 1, 13, 20)
		s.upload(l)
		c.converge()
		segments := old.p.log.Segments()
		at := segments[slices.IndexFunc(segments, func(s segment.Segment) bool { return s.BaseOffset == 13 })]
		synctest.Wait()
		snapshot, body, err := old.p.checkpoints.readWith(at.FirstIndex-1, old.p.tier.list.Load())
		testkit.Must(t, err)
		c.stopAll()

		m := &member{r: Replica{Node: 3, ID: 300}, votes: raft.NewInmemStore()}
		c.equip(m, 3)
		c.members = []*member{m}
		testkit.Must(t, c.start(m).checkpoints.install(snapshot, body))
		c.stop(m)
		testkit.Must(t, Recover(c.options(m), snapshot.term+10, snapshot.term, snapshot.index))
		c.start(m)
		if got := wholeLog(t, c.leader().p); !bytes.Equal(got, want) || m.p.Tier().Status().End != 13 {
			t.Fatalf("%d of %d bytes are left: %+v", len(got), len(want), m.p.Status())
		}
		for range 20 {
			c.append(m, batch(1, -1, 0, 0, strings.Repeat("y", 90)))
		}
		want = wholeLog(t, m.p)
		s.archive(m)
		if !bytes.Equal(wholeLog(t, m.p), want) || m.p.LocalStart() <= 13 {
			t.Errorf("the reused offsets have other records: %+v", m.p.Status())
		}
	})
}

// A follower that has no space cannot receive the commands that would let it evict its segments.
func TestFullFollowerGetsTheShortSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPowered(t, 3, 1, true)
		s, l, full := withTier(c.testCluster), c.members[0], c.members[2]
		var reserved atomic.Bool
		others := c.mod
		c.mod = func(o *Options) {
			if others(o); o.Self == full.r {
				o.DiskReserved = &reserved
			}
		}
		c.startAll()
		c.elect(l)
		c.fill(l, 1, 0, 20)
		c.converge()
		reserved.Store(true)
		c.fill(l, 1, 20, 20)
		s.upload(l)
		c.until("the follower to drop its segments", func() bool { return full.p.LocalStart() > 20 })
		reserved.Store(false)
		c.converge()
		c.sameState()
		c.stopAll()
	})
}

// After a crash, a follower knows of fewer objects than it has evicted until it has applied its log again.
func TestRuleT7FollowerWithAnOldListDoesNotResetReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 3)
		c.fill(l, 1, 0, 20)
		s.archive(l)
		follower := c.members[1].p
		follower.tier.list.Store(nil)
		if _, err := follower.ReadFollower(ReadRequest{MaxBytes: 1000}); !errors.Is(err, ErrNotServing) {
			t.Errorf("a read at offset 0 gives %v", err)
		}
		c.stopAll()
	})
}

func TestRuleT7UnreadableObjectIsNotOutOfRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 1)
		c.fill(l, 1, 0, 20)
		s.archive(l)
		lost := l.p.Tier().Objects()[0]
		testkit.Must(t, s.memory.Delete(t.Context(), lost.Key()))
		_, _, fetchErr := fetchTiered(l.p, ReadRequest{})
		if !errors.Is(fetchErr, ErrRemote) {
			t.Fatalf("a fetch gives %v", fetchErr)
		}
		_, seekErr := (&BatchIterator{Log: l.p, End: 20}).Seek(t.Context(), 0)
		_, _, _, timeErr := l.p.OffsetForTime(t.Context(), 0)
		for _, err := range []error{fetchErr, seekErr, timeErr} {
			if !errors.Is(err, ErrRemote) || errors.Is(err, ErrOffsetOutOfRange) || l.p.Err() != nil {
				t.Errorf("the error is %v, and the replica's is %v", err, l.p.Err())
			}
		}
		d := l.p.Tier().Status().Damaged
		if len(d) != 1 || d[0].Key != lost.Key() || d[0].From != 0 || d[0].To != lost.To {
			t.Errorf("the damage is %+v", d)
		}
		_, err := l.p.DeleteRecords(t.Context(), lost.To)
		testkit.Must(t, err)
		if wholeLog(t, l.p); len(l.p.Tier().Status().Damaged) > 0 {
			t.Error("deleted records are still reported")
		}
	})
}

func TestRuleT6NothingLocalWaitsForTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 3)
		c.fill(l, 1, 0, 20)
		s.archive(l)
		c.fill(l, 1, 20, 10)
		s.faulty.Set(remotetest.Fault{Hang: true})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func(p *Partition) { _, _ = p.Tier().Upload(ctx, s.faulty, "cluster", false) }(l.p)
		synctest.Wait()
		began := time.Now()
		res, err := l.p.Read(ReadRequest{CurrentEpoch: -1, LastFetchedEpoch: -1, MinOne: true})
		_, batchErr := l.p.ReadBatch(0, 1, nil)
		if !res.Downloading || err != nil || !errors.Is(batchErr, ErrDownloading) {
			t.Errorf("remote reads give %+v, %v and %v", res, err, batchErr)
		}
		batches, _, err := fetchTiered(l.p, ReadRequest{Offset: l.p.LocalStart()})
		if len(batches) != 1 || err != nil || time.Since(began) > 0 {
			t.Errorf("a local read gives %d batches after %v: %v", len(batches), time.Since(began), err)
		}
		c.fill(l, 1, 30, 1)
		c.stopAll()
	})
}

func TestRetentionDropsObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 3)
		for range 30 {
			b := batch(1, -1, 0, 0, strings.Repeat("x", 100))
			b.SetLogAppendTime(time.Now().UnixMilli())
			c.append(l, b)
			time.Sleep(time.Second)
		}
		s.archive(l)
		objects := l.p.Tier().Objects()
		retain := func(wantStart int64, change func(*config.Topic)) {
			t.Helper()
			s.configure(change)
			for more := true; more; {
				var err error
				more, err = l.p.Retain(t.Context())
				testkit.Must(t, err)
			}
			c.converge()
			c.sameState()
			left := l.p.Tier().Objects()
			if l.p.LogStart() != wantStart || (len(left) > 0 && left[0].From != wantStart) {
				t.Fatalf("the log should start at offset %d: %+v, %+v", wantStart, l.p.Status(), left)
			}
		}
		size := l.p.tier.size(l.p.tier.list.Load())
		retain(0, func(c *config.Topic) { c.RetentionBytes = size - objects[0].Size + 1 })
		retain(objects[0].To, func(c *config.Topic) { c.RetentionBytes-- })
		age := time.Since(time.UnixMilli(objects[2].MaxTime - 1))
		retain(objects[1].To, func(c *config.Topic) { c.RetentionTime = age })
		if _, _, err := fetchTiered(l.p, ReadRequest{}); !errors.Is(err, ErrOffsetOutOfRange) {
			t.Errorf("a read below the log start gives %v", err)
		}
		retain(30, func(c *config.Topic) { c.RetentionTime = time.Millisecond })
		c.fill(l, 1, 0, 20)
		s.archive(l)
		wholeLog(t, l.p)
		c.stopAll()
	})
}

func TestDisablingTierDropsTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 3)
		c.fill(l, 1, 0, 20)
		s.archive(l)
		c.fill(l, 1, 20, 20)
		s.upload(l)
		s.configure(func(c *config.Topic) { c.Tier.Enabled = false })
		local := l.p.LocalStart()
		if s.evict(l); l.p.Tier().UploadDue(true) || l.p.LogStart() != 0 || l.p.LocalStart() != local {
			t.Fatalf("without a confirmation: %+v", l.p.Status())
		}
		s.configure(func(c *config.Topic) { c.Tier.DeleteOnDisable = true })
		s.upload(l)
		c.converge()
		c.sameState()
		if l.p.LogStart() != local || len(l.p.Tier().Objects()) > 0 {
			t.Errorf("the log should start at offset %d: %+v", local, l.p.Status())
		}
		want := wholeLog(t, l.p)
		s.configure(func(c *config.Topic) { c.Tier.Enabled = true })
		if s.archive(l); !bytes.Equal(wholeLog(t, l.p), want) {
			t.Error("the log has changed since tiering was enabled again")
		}
		c.stopAll()
	})
}

func TestCopyLagDelaysUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 1)
		s.configure(func(c *config.Topic) { c.LogAppendTime, c.Tier.CopyLagTime = true, time.Minute })
		for range 12 {
			b := batch(1, -1, 0, 0, strings.Repeat("x", 100))
			b.SetLogAppendTime(time.Now().UnixMilli())
			c.append(l, b)
		}
		if l.p.Tier().UploadDue(false) || !l.p.Tier().UploadDue(true) {
			t.Error("a new segment must be due only if the disk is short of space")
		}
		s.configure(func(c *config.Topic) { c.Tier.CopyLagBytes = 1000 })
		if s.upload(l); l.p.Tier().Status().Objects != 1 {
			t.Errorf("by size: %+v", l.p.Tier().Status())
		}
		time.Sleep(time.Minute)
		if s.upload(l); l.p.Tier().Status().PendingBytes != 0 {
			t.Errorf("by time: %+v", l.p.Tier().Status())
		}
	})
}

// A compacted log has gaps and batches without records. It can be tiered once its cleanup.policy is delete.
func TestOnceCompactedLogIsTiered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 1)
		s.configure(func(c *config.Topic) { c.Tier.Enabled, c.CleanupCompact = false, true })
		for i := range 60 {
			b := record.Builder{HasProducer: true, ProducerID: int64(i / 10), BaseSequence: int32(i % 10)}
			b.Add(1000, fmt.Append(nil, max(i%17, 1), i%17 == 0 && i > 0), make([]byte, 100))
			c.append(l, b.Build())
		}
		synctest.Wait()
		_, err := l.p.Compactor().Clean(cleaner(1 << 20))
		testkit.Must(t, err)
		want := wholeLog(t, l.p)
		if !l.p.log.HasGapFrom(1) {
			t.Fatal("the log has no gap")
		}
		s.configure(func(c *config.Topic) { c.Tier.Enabled, c.CleanupCompact = true, false })
		if s.archive(l); !bytes.Equal(wholeLog(t, l.p), want) {
			t.Error("the log has changed")
		}
	})
}

// An idle partition leaves the disks with one wake, and expires with another.
func TestRuleL5TieringOfASleepingPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s *tierStore
		c := newSleepyCluster(t, func(c *sleepyCluster) {
			s = withTier(c.testCluster)
			c.topic.Tier.LocalTime, c.topic.RetentionTime = time.Hour, 5*time.Hour
		})
		l, written := c.members[0], time.Now()
		b := batch(1, -1, 0, 0, "x")
		b.SetLogAppendTime(written.UnixMilli())
		c.append(l, b)
		want := wholeLog(t, l.p)
		// maintain does what is due at the given time, and returns the number of replicas that woke.
		maintain := func(after time.Duration) int64 {
			t.Helper()
			c.untilAsleep(c.members...)
			if due := l.p.Due(); due.Sub(written.Add(after)).Abs() > time.Millisecond {
				t.Fatalf("due after %v, want %v", due.Sub(written), after)
			}
			time.Sleep(time.Until(written.Add(after)) + time.Second)
			before := c.wakes.Load()
			for range 2 {
				for _, m := range slices.Backward(c.members) {
					if due := m.p.Due(); !due.IsZero() && !due.After(time.Now()) {
						_, retainErr := m.p.Retain(t.Context())
						s.upload(m)
						_, evictErr := m.p.Tier().Evict(t.Context(), 0)
						testkit.Must(t, errors.Join(retainErr, evictErr))
					}
				}
				c.untilAsleep(c.members...)
			}
			return c.wakes.Load() - before
		}
		if woken := maintain(time.Hour); woken != 3 {
			t.Errorf("%d replicas woke for the upload", woken)
		}
		for _, m := range c.members {
			if m.p.LocalStart() != 1 || m.p.LogStart() != 0 || (m != l && !m.p.Due().IsZero()) {
				t.Errorf("%s is due at %v: %+v", m.r, m.p.Due(), m.p.Status())
			}
		}
		if !bytes.Equal(wholeLog(t, l.p), want) || l.p.Sleep().Point() == nil {
			t.Errorf("the read has woken the partition, or has another result: %+v", l.p.Status())
		}
		if woken := maintain(5 * time.Hour); woken != 3 || l.p.LogStart() != 1 || !l.p.Due().IsZero() {
			t.Errorf("%d replicas woke for retention: %+v", woken, l.p.Status())
		}
	})
}

// Evict may choose segments after the loop has ended, and before the replica counts as sleeping.
func TestEvictionWhileFallingAsleepStaysDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s *tierStore
		c := newSleepyCluster(t, func(c *sleepyCluster) { s = withTier(c.testCluster) })
		l := c.members[0]
		c.fill(l, 1, 0, 10)
		s.upload(l)
		c.untilAsleep(c.members...)
		l.p.sleep.phase.Store(phaseStopping)
		s.evict(l)
		l.p.sleep.phase.Store(phaseAsleep)
		if due := l.p.Due(); due.IsZero() || due.After(time.Now()) {
			t.Errorf("the deletion is due at %v", due)
		}
		if s.evict(l); l.p.LocalStart() != l.p.Tier().Status().End || !l.p.Due().IsZero() {
			t.Errorf("due at %v: %+v", l.p.Due(), l.p.Status())
		}
	})
}

// Blocks end inside transactions, and the segment has commands between its batches.
func TestTieredSegmentWithSeveralBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 1)
		s.configure(func(c *config.Topic) { c.SegmentBytes = 4 << 20 })
		for i := range int32(50) {
			c.appendTxn(l, txnBatch(1, 1, 0, i, strings.Repeat("x", 100<<10)))
			testkit.Must(t, l.p.tier.propose(t.Context(), encodeLogStart(0)))
			if i%7 == 0 {
				c.mark(l, Marker{ProducerID: 1, Commit: i%2 == 1})
			}
		}
		log, committed := wholeLog(t, l.p), fmt.Sprint(committedOffsets(t, l.p, 0))
		s.archive(l)
		confirmations := s.faulty.Calls(remote.OpGet)
		l.p.mu.Lock()
		l.p.producers.txns.floor = l.p.LocalStart() // so that only the blocks know the aborted transactions
		l.p.mu.Unlock()
		if got := fmt.Sprint(committedOffsets(t, l.p, 0)); got != committed || !bytes.Equal(wholeLog(t, l.p), log) {
			t.Errorf("the committed offsets are %s, want %s", got, committed)
		}
		if calls := s.faulty.Calls(remote.OpGet) - confirmations; calls < 5 || calls > 6 {
			t.Errorf("%d downloads for a footer and 4 MiB", calls)
		}
	})
}
