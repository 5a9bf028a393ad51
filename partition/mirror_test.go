package partition

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

const testGeneration = 7

// link sets what the metadata says about the topic.
func (c *testCluster) link(generation uint64, phase config.MirrorPhase) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topic.Mirror = config.MirrorLink{Name: "old", Generation: generation, Phase: phase}
}

// mirrorCluster starts the replicas of a mirrored partition, and returns the leader.
func mirrorCluster(t *testing.T, n int) (*testCluster, *member) {
	c := newTestCluster(t, n)
	c.link(testGeneration, config.MirrorCopying)
	c.startAll()
	return c, c.leader()
}

// placed gives a batch the offset and the leader epoch that it has at the source.
func placed(offset int64, epoch int32, b record.Batch) record.Batch {
	b.SetBaseOffset(offset)
	b.SetLeaderEpoch(epoch)
	return b
}

func plainAt(offset int64, n int) record.Batch { return placed(offset, 0, batch(n, -1, 0, 0, "v")) }

func (c *testCluster) copier(m *member) *Copier {
	c.t.Helper()
	w, _, err := m.p.Mirror().NewCopier(testGeneration)
	testkit.Must(c.t, err)
	return w
}

func (c *testCluster) copy(m *member, batches ...record.Batch) {
	c.t.Helper()
	w := c.copier(m)
	for _, b := range batches {
		w.Append(c.t.Context(), b)
	}
	testkit.Must(c.t, w.Wait(c.t.Context()))
}

// storedBatches returns the committed batches of a replica, without their leader epochs.
func storedBatches(t *testing.T, p *Partition) (out []record.Batch) {
	t.Helper()
	for at := p.LogStart(); ; {
		b, err := p.ReadBatch(at, p.HighWatermark(), nil)
		if errors.Is(err, ErrOffsetOutOfRange) {
			return out
		}
		testkit.Must(t, err)
		out, at = append(out, placed(b.BaseOffset(), 0, b)), b.NextOffset()
	}
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func produce(p *Partition) AppendResult {
	return p.Append(batch(1, -1, 0, 0, "client"), -1, time.Minute).Result()
}

// sourceLog returns a log that begins late and has gaps, transactions and several leader epochs. The result committed
// lists the offsets that a consumer with read_committed receives.
func sourceLog(rnd *rand.Rand, n int) (log []record.Batch, committed []int64) {
	next, epoch := int64(1000), int32(0)
	open := map[int64][]int64{}
	add := func(b record.Batch) (offsets []int64) {
		log = append(log, placed(next, epoch, b))
		for ; next < b.NextOffset(); next++ {
			offsets = append(offsets, next)
		}
		return offsets
	}
	end := func(id int64) {
		commit := rnd.IntN(2) == 0
		if commit {
			committed = append(committed, open[id]...)
		}
		delete(open, id)
		add(record.BuildControl(id, 0, 1000, commit, 3))
	}
	for range n {
		if rnd.IntN(4) == 0 {
			next += rnd.Int64N(1 << 33)
		}
		epoch += int32(rnd.IntN(10) / 9)
		switch id := rnd.Int64N(4); {
		case id == 0:
			committed = append(committed, add(batch(1+rnd.IntN(3), -1, 0, 0, "plain"))...)
		case open[id] != nil && rnd.IntN(2) == 0:
			end(id)
		default: // the sequence numbers need not be consecutive
			open[id] = append(open[id], add(txnBatch(1+rnd.IntN(3), id, 0, rnd.Int32N(100), "txn"))...)
		}
	}
	for id := range int64(4) {
		if open[id] != nil {
			end(id)
		}
	}
	slices.Sort(committed)
	return log, committed
}

// The leader is cut off with entries in flight, replicas restart, and a new one joins. Every replica ends with the
// source's batches at the source's offsets, and with the same transactions.
func TestMirrorKeepsOffsetsAndBytes(t *testing.T) {
	for seed := range uint64(3) {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			source, committed := sourceLog(rnd, 150)
			c := newTestCluster(t, 3)
			c.disks()
			c.topic.SegmentBytes = 2000
			c.link(testGeneration, config.MirrorCopying)
			c.startAll()
			for done := false; !done; {
				done = copySome(c, rnd, source)
			}
			c.converge()
			c.sameState()
			var want []record.Batch
			for _, b := range source {
				want = append(want, placed(b.BaseOffset(), 0, slices.Clone(b)))
			}
			for _, m := range c.members {
				if got := storedBatches(t, m.p); !reflect.DeepEqual(got, want) {
					t.Errorf("seed %d: %s has %d batches, which differ from %d", seed, m.r, len(got), len(want))
				}
				if got := readCommitted(t, m.p); !slices.Equal(got, committed) {
					t.Errorf("seed %d: read_committed on %s gives %v, want %v", seed, m.r, got, committed)
				}
			}
			c.stopAll()
		})
	}
}

// copySome lets the leader continue the copy, perhaps with a fault. It reports whether the copy is complete.
func copySome(c *testCluster, rnd *rand.Rand, source []record.Batch) bool {
	l, ctx := c.leader(), c.t.Context()
	w, status, err := l.p.Mirror().NewCopier(testGeneration)
	if err != nil {
		return false
	}
	i := slices.IndexFunc(source, func(b record.Batch) bool { return b.NextOffset() > status.End })
	if i < 0 {
		return true
	}
	if i > 0 && source[i-1].NextOffset() == status.End && status.SourceEpoch != source[i-1].LeaderEpoch() {
		c.t.Errorf("%+v, want the source epoch %d", status, source[i-1].LeaderEpoch())
	}
	fault, cutAt := rnd.IntN(4), rnd.IntN(10)
	for j, b := range source[i:min(i+15, len(source))] {
		if fault == 0 && j == cutAt {
			c.cutOff(l, true)
		}
		w.Append(ctx, slices.Clone(b))
	}
	if err := w.Wait(ctx); err != nil && fault == 0 {
		c.leader(c.without(l)...) // its entries replace those of the old leader, including gaps
	}
	c.cutOff(l, false)
	if fault == 1 {
		m := c.members[rnd.IntN(len(c.members))]
		c.stop(m)
		c.start(m)
	}
	return false
}

func (c *testCluster) cutOff(m *member, cut bool) {
	for _, other := range c.without(m) {
		c.net.setCut(m.r, other.r, cut)
	}
}

func TestRuleM1BatchIsStoredOnlyAtItsOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 3)
		ctx := t.Context()
		c.copy(l, plainAt(0, 2))
		for name, b := range map[string]func(end int64) record.Batch{
			"a batch":          func(end int64) record.Batch { return plainAt(end, 1) },
			"a gap":            func(end int64) record.Batch { return plainAt(end+10, 1) },
			"an earlier batch": func(end int64) record.Batch { return plainAt(end-1, 5) },
		} {
			stale, end := c.copier(l), l.p.HighWatermark()
			c.copy(l, plainAt(end, 3))
			stale.Append(ctx, b(end))
			stale.Append(ctx, plainAt(end+3, 1)) // it fits, but follows a failure
			wantError(t, name, stale.Wait(ctx), ErrNotLeader)
			c.converge()
			if got := l.p.HighWatermark(); got != end+3 {
				t.Fatalf("after %s at an outdated offset the log ends at %d, want %d", name, got, end+3)
			}
		}
		c.sameState()
		c.stopAll()
	})
}

func TestRuleM1CopierEndsWithItsLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 3)
		c.copy(l, plainAt(0, 2))
		w := c.copier(l)
		c.elect(c.without(l)[0])
		c.elect(l)
		w.Append(t.Context(), plainAt(2, 1))
		wantError(t, "an append of an earlier leadership", w.Wait(t.Context()), ErrNotLeader)
		if w.Leads() || l.p.HighWatermark() != 2 {
			t.Errorf("leads: %v, end %d", w.Leads(), l.p.HighWatermark())
		}
		c.stopAll()
	})
}

// A batch must not be stored without the note that precedes it, although its offset fits.
func TestCopierStoresNothingAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 1)
		c.copy(l, plainAt(0, 2))
		w := c.copier(l)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		w.NoteIncomplete(ended)
		w.Append(t.Context(), plainAt(2, 1))
		if err := w.Wait(t.Context()); err == nil || l.p.HighWatermark() != 2 {
			t.Errorf("error %v, end %d", err, l.p.HighWatermark())
		}
		w = c.copier(l)
		w.Append(t.Context(), plainAt(2, 1)[:65])
		wantError(t, "a part of a batch", w.Wait(t.Context()), record.ErrCorrupt)
		c.stopAll()
	})
}

func TestRuleM2TheLogSaysWhoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 3)
		ctx := t.Context()
		err := produce(l.p).Err
		if !errors.Is(err, ErrMirrored) || !strings.Contains(err.Error(), "balsa mirror promote old") {
			t.Errorf("a client before the first copied batch: %v", err)
		}
		if r := l.p.AppendMarker(ctx, Marker{ProducerID: 1}, time.Minute).Result(); r.Err != nil || r.BaseOffset != -1 {
			t.Errorf("a coordinator's marker must succeed without being stored: %+v", r)
		}
		c.copy(l, plainAt(0, 2))
		wantError(t, "an administrator's marker",
			l.p.AppendMarker(ctx, Marker{ProducerID: 1, Client: true}, time.Minute).Result().Err, ErrMirrored)
		_, err = l.p.DeleteRecords(ctx, 1)
		wantError(t, "DeleteRecords", err, ErrMirrored)

		c.link(0, 0)
		wantError(t, "a client, with metadata from before the link", produce(l.p).Err, ErrMirrored)
		c.link(testGeneration-1, config.MirrorPromoted)
		testkit.Must(t, l.p.Mirror().Promote(ctx, testGeneration-1))
		wantError(t, "a client, after the promotion of an earlier link", produce(l.p).Err, ErrMirrored)
		for _, phase := range []config.MirrorPhase{config.MirrorPromoting, config.MirrorPromoted} {
			c.link(testGeneration, phase)
			wantError(t, "a client during the promotion", produce(l.p).Err, ErrPromoting)
		}

		w := c.copier(l)
		testkit.Must(t, l.p.Mirror().Promote(ctx, testGeneration))
		c.link(testGeneration, config.MirrorCopying) // outdated metadata
		w.Append(ctx, plainAt(2, 1))
		wantError(t, "the mirror after the promotion", w.Wait(ctx), ErrNotMirrored)
		_, _, err = l.p.Mirror().NewCopier(testGeneration)
		wantError(t, "a new copier after the promotion", err, ErrNotMirrored)
		testkit.Must(t, l.p.Mirror().Adopt(ctx, testGeneration, time.Now()))
		if r := produce(l.p); r.Err != nil || r.BaseOffset != 2 {
			t.Errorf("a client after the promotion: %+v", r)
		}
		c.converge()
		c.sameState()
		c.stopAll()
	})
}

// The promotion of a partition into which nothing was copied is not logged.
func TestRuleM2MirrorNeverTakesOverClientsRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 1)
		ctx := t.Context()
		first, second := c.copier(l), c.copier(l)
		c.link(testGeneration, config.MirrorPromoted)
		first.Append(ctx, plainAt(0, 1))
		wantError(t, "the first batch after the promotion", first.Wait(ctx), ErrNotMirrored)
		testkit.Must(t, produce(l.p).Err)

		c.link(testGeneration, config.MirrorCopying) // outdated metadata
		second.Append(ctx, plainAt(1, 1))
		wantError(t, "a copier from before the client's batch", second.Wait(ctx), ErrHasRecords)
		_, _, err := l.p.Mirror().NewCopier(testGeneration)
		wantError(t, "a new copier", err, ErrHasRecords)
		if s := l.p.Mirror().Status(); s.Closed || s.End != 1 {
			t.Errorf("%+v", s)
		}
		c.stopAll()
	})
}

// Clients keep writing, with metadata that has no link yet, while the partition is closed.
func TestRuleM2NoClientsBatchFollowsTheClosing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		l := c.leader()
		testkit.Must(t, produce(l.p).Err)
		c.cutOff(l, true)
		adopted := make(chan error)
		go func() { adopted <- l.p.Mirror().Adopt(t.Context(), testGeneration, time.Now()) }()
		synctest.Wait()
		late := l.p.Append(batch(1, -1, 0, 0, "late"), 1, time.Minute)
		c.cutOff(l, false)
		testkit.Must(t, <-adopted)
		if r := late.Result(); r.Err == nil {
			t.Errorf("a client's batch was stored after the partition was closed: %+v", r)
		}
		c.stopAll()
	})
}

func TestAdoptedPartitionContinuesAtItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		l, ctx := c.leader(), t.Context()
		c.appendTxn(l, txnBatch(2, 5, 0, 0, "own"))
		c.link(testGeneration, config.MirrorClosed)
		wantError(t, "a client", produce(l.p).Err, ErrMirrored)
		refused := l.p.Mirror().Adopt(ctx, testGeneration, time.Now())
		wantError(t, "closing with an open transaction", refused, ErrWritesPending)
		if at := c.mark(l, Marker{ProducerID: 5, Commit: true}); at != 2 {
			t.Fatalf("the marker is at offset %d", at)
		}
		testkit.Must(t, l.p.Mirror().Adopt(ctx, testGeneration, time.Now()))
		if at := c.mark(l, Marker{ProducerID: 6}); at != -1 {
			t.Errorf("a marker was stored at offset %d of the closed log", at)
		}
		c.link(testGeneration, config.MirrorCopying)
		c.copy(l, plainAt(3, 1))
		c.converge()
		if got := readCommitted(t, l.p); !slices.Equal(got, []int64{0, 1, 3}) {
			t.Errorf("the committed offsets are %v", got)
		}
		c.sameState()
		c.stopAll()
	})
}

func TestRuleM5LostOffsetsEndTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 3)
		ctx := t.Context()
		c.copy(l, placed(0, 4, txnBatch(2, 5, 0, 0, "open")))
		for range 2 { // the first leader fails after its note
			w := c.copier(l)
			w.NoteLost(ctx, 100)
			testkit.Must(t, w.Wait(ctx))
		}
		w := c.copier(l)
		w.Skip(ctx, 100)
		w.MoveStart(ctx, 101)
		testkit.Must(t, w.Wait(ctx))
		if s := l.p.Mirror().Status(); s.Lost != (LostOffsets{2, 100, 98}) || s.Start != 100 || s.SourceEpoch != -1 {
			t.Errorf("%+v", s)
		}
		c.copy(l, plainAt(100, 3))
		c.converge()
		for _, m := range c.members {
			producers, err := m.p.Producers()
			if stable := m.p.LastStableOffset(); stable != 103 || len(producers) > 0 || err != nil {
				t.Errorf("%s: last stable offset %d, producers %v, %v", m.r, stable, producers, err)
			}
		}
		wantError(t, "a consumer below the lost offsets", readAt(l.p, 2, -1), ErrOffsetOutOfRange)
		c.stopAll()
	})
}

func TestRuleM10ReadBeyondTheEndOfAMirrorWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 1)
		wantError(t, "before the first batch", readAt(l.p, 50, -1), nil)
		c.copy(l, plainAt(0, 2))
		wantError(t, "during the copy", readAt(l.p, 50, -1), nil)
		testkit.Must(t, l.p.Mirror().Promote(t.Context(), testGeneration))
		wantError(t, "after the promotion", readAt(l.p, 50, -1), ErrOffsetOutOfRange)
		c.stopAll()
	})
}

func TestRuleM11PromotionAbortsTransactionsAndForgetsProducers(t *testing.T) {
	for _, interrupted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, l := mirrorCluster(t, 3)
			ctx := t.Context()
			c.copy(l, placed(0, 0, batch(2, 4, 0, 0, "idempotent")), placed(2, 0, txnBatch(2, 5, 3, 0, "open")),
				placed(4, 0, txnBatch(1, 6, 0, 0, "open")), plainAt(5, 1))
			if interrupted {
				testkit.Must(t, l.p.mirror.changeWriter(ctx, testGeneration, roleEnd, []byte{cmdCopyEnded}))
				c.stop(l)
				c.start(l)
				l = c.leader()
				_, _, err := l.p.Mirror().NewCopier(testGeneration)
				wantError(t, "a copier after the promotion has begun", err, ErrNotMirrored)
				wantError(t, "a client before it has ended", produce(l.p).Err, ErrPromoting)
			}
			testkit.Must(t, l.p.Mirror().Promote(ctx, testGeneration))
			// The new producer has the ID and the sequence numbers of a producer of the source.
			if at := c.append(l, batch(2, 4, 0, 0, "new")); at != 8 {
				t.Errorf("the first batch of a new producer got offset %d, want 8", at)
			}
			c.converge()
			for _, m := range c.members {
				if got := readCommitted(t, m.p); !slices.Equal(got, []int64{0, 1, 5, 8, 9}) {
					t.Errorf("%s: the committed offsets are %v", m.r, got)
				}
				s := m.p.Mirror().Status()
				aborted := []MirrorTxn{{5, 2}, {6, 4}}
				if s.Closed || s.PromotedAt != 6 || s.AbortedCount != 2 || !slices.Equal(s.Aborted, aborted) {
					t.Errorf("%s: %+v", m.r, s)
				}
			}
			c.sameState()
			c.stopAll()
		})
	}
}

// The state survives restarts, and reaches a new replica in a checkpoint after the commands have been deleted.
func TestMirrorStateIsInCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 1)
		ctx := t.Context()
		w := c.copier(l)
		w.Append(ctx, placed(10, 4, batch(2, -1, 0, 0, "v")))
		w.NoteIncomplete(ctx)
		w.NoteComplete(ctx, time.UnixMilli(5000))
		testkit.Must(t, w.Wait(ctx))
		c.roll(l)
		w.Append(ctx, placed(12, 4, batch(2, -1, 0, 0, "v")))
		w.MoveStart(ctx, 12)
		w.Stop(ctx, "diverged")
		testkit.Must(t, w.Wait(ctx))
		c.until("the first segment to be deleted", func() bool { return l.p.Group().FirstIndex() > 1 })
		c.stop(l)
		c.start(l)
		c.joinNew()
		c.converge()
		want := MirrorStatus{
			Generation: testGeneration, Closed: true, Copying: true, Start: 12, End: 14, SourceEpoch: 4,
			Complete: time.UnixMilli(5000), IncompleteFrom: 12, Stopped: "diverged",
		}
		for _, m := range c.members {
			if got := m.p.Mirror().Status(); !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, want %+v", m.r, got, want)
			}
		}
		w = c.copier(c.leader())
		w.Append(ctx, plainAt(14, 1))
		wantError(t, "an append after the stop", w.Wait(ctx), ErrNotMirrored)
		c.stopAll()
	})
}

func TestMirrorSectionFormat(t *testing.T) {
	stored, err := hex.DecodeString("0102" + "0000000000000007" +
		"0000000000000004" + "ffffffffffffffff" + "000000000000000a" + "0000000000001388" + "000000000000000c" +
		"0000000000000002" + "0000000000000008" + "0000000000000006" + "000000000000000e" + "0000000000000003" +
		"00000001" + "0000000000000005" + "000000000000000d" + "00000002" + "6e6f")
	testkit.Must(t, err)
	want := mirrorState{
		generation: 7, phase: mirrorEnded, epoch: 4, epochBefore: -1, epochFrom: 10, complete: 5000, incomplete: 12,
		lost: LostOffsets{2, 8, 6}, promotedAt: 14, abortedCount: 3, aborted: []MirrorTxn{{5, 13}}, stopped: "no",
	}
	if got, err := decodeMirrorState(stored); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if got := want.encode(); !bytes.Equal(got, stored) {
		t.Errorf("encoded %x", got)
	}
	for n := 1; n < len(stored); n++ {
		if _, err := decodeMirrorState(stored[:n]); !errors.Is(err, errBadCheckpoint) {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
	if b := new(mirrorState).encode(); b != nil {
		t.Errorf("a partition that was never mirrored has the section %x", b)
	}
}

// A leader may fail between the note of an epoch and the first batch of that epoch.
func TestSourceEpochBelongsToTheLastBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 1)
		c.copy(l, placed(0, 4, batch(2, -1, 0, 0, "v")))
		for _, epoch := range []int64{5, 6} {
			w := c.copier(l)
			w.note(t.Context(), noteSourceEpoch, epoch, "")
			testkit.Must(t, w.Wait(t.Context()))
			if got := l.p.Mirror().Status().SourceEpoch; got != 4 {
				t.Errorf("after the note of epoch %d, the last batch has epoch %d", epoch, got)
			}
		}
		c.copy(l, placed(2, 4, batch(1, -1, 0, 0, "v")))
		if got := l.p.Mirror().Status().SourceEpoch; got != 4 {
			t.Errorf("after another batch of epoch 4, the last batch has epoch %d", got)
		}
		c.stopAll()
	})
}

func TestMirroredPartitionSleepsAndWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, func(c *sleepyCluster) { c.link(testGeneration, config.MirrorCopying) })
		l, ctx := c.members[0], t.Context()
		w := c.copier(l)
		w.MoveStart(ctx, 0)
		wantError(t, "a read beyond the end", readAt(l.p, 50, -1), nil)
		if !l.p.Sleep().Unwritten() {
			t.Error("a mirrored partition without records has been woken")
		}
		for _, offset := range []int64{5, 7, 20} { // one Copier outlasts sleeping and waking
			w.Append(ctx, plainAt(offset, 2))
			testkit.Must(t, w.Wait(ctx))
			c.untilAsleep(c.members...)
			wantError(t, "a client of the stand-in", produce(l.p).Err, ErrMirrored)
		}
		testkit.Must(t, l.p.Mirror().Promote(ctx, testGeneration))
		if r := produce(l.p); r.Err != nil || r.BaseOffset != 22 {
			t.Errorf("%+v", r)
		}
		c.stopAll()
	})
}

// Unlike a gap of compaction, a mirror's gap can be uncommitted.
func TestGapOfAMirrorCanBeTruncated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := mirrorCluster(t, 3)
		c.copy(l, plainAt(0, 2))
		c.converge()
		c.cutOff(l, true)
		w := c.copier(l)
		w.Append(t.Context(), plainAt(50, 1))
		synctest.Wait()
		if typ, _, _ := l.p.log.Type(l.p.Group().LastIndex() - 1); typ != segment.Gap || l.p.log.NextOffset() != 51 {
			t.Fatalf("the old leader has a %v, and ends at offset %d", typ, l.p.log.NextOffset())
		}
		next := c.leader(c.without(l)...)
		c.copy(next, plainAt(2, 3), plainAt(9, 1))
		c.until("the old leader to step down", func() bool { return l.p.Group().Raft().State() != raft.Leader })
		c.cutOff(l, false)
		c.converge()
		if got := readCommitted(t, l.p); !slices.Equal(got, []int64{0, 1, 2, 3, 4, 9}) {
			t.Errorf("the old leader has the offsets %v", got)
		}
		c.stopAll()
	})
}

// Compaction merges a mirror's gaps with its own, and a new replica receives the result.
func TestMirrorIsCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.link(testGeneration, config.MirrorCopying)
		c.startAll()
		l := c.leader()
		for i := range int64(60) {
			c.copy(l, placed(100+3*i, int32(i/25), keyedBatch(fmt.Sprint("key", i%3), fmt.Sprint(i))))
		}
		c.settleAll(l)
		c.stop(l)
		c.start(l)
		c.copy(c.leader(), placed(500, 2, keyedBatch("new", "v")))
		c.joinNew()
		c.converge()
		for _, m := range c.members {
			want := []string{"271=57", "274=58", "277=59", "500=v"}
			if got := values(t, m.p); !slices.Equal(got, want) || m.p.Mirror().Status().SourceEpoch != 2 {
				t.Errorf("%s has %v, and %+v", m.r, got, m.p.Mirror().Status())
			}
		}
		c.sameState()
		c.stopAll()
	})
}
