package partition

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/segment"
)

// others returns the members except m.
func (c *testCluster) others(m *member) []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(x *member) bool { return x == m })
}

// isolate cuts m off, or connects it again.
func (c *testCluster) isolate(m *member, cut bool) {
	for _, x := range c.others(m) {
		c.net.setCut(m.r, x.r, cut)
	}
}

// disks gives every member a crashfs file system.
func (c *testCluster) disks() map[*member]*crashfs.FS {
	disks := map[*member]*crashfs.FS{}
	for i, m := range c.members {
		disks[m] = crashfs.New(uint64(i))
		m.dir = "/data/topic-0"
	}
	c.fs = func(m *member) vfs.FS { return disks[m] } // a test may give it another
	return disks
}

// Rule 7: if the store after a truncation fails, Raft believes that the truncated entries still exist. The group
// restarts from the actual log, and catches up.
func TestRule7StoreFailureAfterTruncation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		disks := c.disks()
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		c.converge()
		c.isolate(l, true)
		for i := range 5 { // in its log, never committed
			l.p.Append(batch(1, 2, 0, int32(i), "y"), -1, time.Second)
		}
		n := c.leader(c.others(l)...)
		c.fill(n, 1, 3, 3)
		c.until("the old leader to step down", func() bool { _, ok := l.p.Leading(); return !ok })
		cut, failed := false, 0
		disks[l].SetHook(func(op crashfs.Op, name string) error {
			switch {
			case !strings.HasSuffix(name, ".log"):
			case op == crashfs.OpTruncate && failed == 0:
				cut = true
			case cut && failed == 0 && (op == crashfs.OpWrite || op == crashfs.OpAllocate):
				if op == crashfs.OpWrite {
					failed++
				}
				return syscall.ENOSPC
			}
			return nil
		})
		before := l.p.group.running.Load()
		c.isolate(l, false)
		c.until("the store to fail", func() bool { return failed > 0 || l.p.group.running.Load() != before })
		disks[l].SetHook(nil)
		c.converge()
		c.sameState()
		if l.p.group.running.Load() == before {
			t.Error("the group went on with Raft's idea of the last entry")
		}
		c.stopAll()
	})
}

// Rule 13: while a recovery has chosen another log, the leader rejects appends. It still leads and serves reads.
func TestRule13OverruledLeaderTakesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		var overruled atomic.Bool
		c.mod = func(o *Options) { o.Overruled = &overruled }
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		overruled.Store(true)
		last := l.p.Group().LastIndex()
		epoch, _ := l.p.Leading()
		for _, w := range []*Pending{l.p.Append(batch(1, 1, 0, 3, "x"), -1, time.Second), l.p.AppendIn(epoch, batch(1, -1, 0, 0, "decision"), time.Second)} {
			if r := w.Result(); !errors.Is(r.Err, ErrLeaderNotReady) {
				t.Errorf("%+v", r)
			}
		}
		if l.p.Group().LastIndex() != last || len(values(t, l.p)) != 3 {
			t.Errorf("the log ends at %d, not %d: %v", l.p.Group().LastIndex(), last, values(t, l.p))
		}
		overruled.Store(false)
		c.append(l, batch(1, 1, 0, 3, "x"))
		c.stopAll()
	})
}

// Rule 14: on a full disk, appends are rejected before they reach Raft. Reads, leadership, the leader's commands and
// coordinators' writes continue, so that transactions can end and groups can consume.
func TestRule14FullDiskRefusesProduce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		var full error
		c.mod = func(o *Options) { o.DiskFull = func() error { return full } }
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		full = ErrDiskFull
		last := l.p.Group().LastIndex()
		if r := l.p.Append(batch(1, 1, 0, 3, "x"), -1, time.Second).Result(); !errors.Is(r.Err, ErrDiskFull) {
			t.Errorf("%+v", r)
		}
		if l.p.Group().LastIndex() != last {
			t.Error("something was stored")
		}
		if got := values(t, l.p); len(got) != 3 {
			t.Errorf("%v", got)
		}
		if start, err := l.p.DeleteRecords(t.Context(), 2); err != nil || start != 2 {
			t.Errorf("room cannot be made: %d, %v", start, err)
		}
		epoch, _ := l.p.Leading()
		if r := l.p.AppendIn(epoch, batch(1, -1, 0, 0, "decision"), time.Second).Result(); r.Err != nil {
			t.Errorf("a coordinator's decision: %v", r.Err)
		}
		full = nil
		c.append(l, batch(1, 1, 0, 3, "x"))
		c.stopAll()
	})
}

// Rule 14: records that were in flight when all followers became full do not block the commands after them, unless the
// followers have no space at all.
func TestRule14FullFollowersStoreRecordsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		var reserved, exhausted atomic.Bool
		c.mod = func(o *Options) { o.DiskReserved, o.DiskExhausted = &reserved, &exhausted }
		c.startAll()
		l := c.members[0]
		c.elect(l)
		c.fill(l, 1, 0, 3)
		c.converge()
		had := l.p.Group().LastIndex()
		reserved.Store(true)
		exhausted.Store(true)
		epoch, _ := l.p.Leading()
		l.p.AppendIn(epoch, batch(1, 1, 0, 3, "in flight"), time.Hour)
		marker := l.p.AppendMarker(t.Context(), Marker{ProducerID: 2, Commit: true}, time.Hour)
		time.Sleep(time.Minute)
		for _, m := range c.members[1:] {
			if m.p.Group().LastIndex() != had {
				t.Errorf("a follower without any space went from entry %d to %d", had, m.p.Group().LastIndex())
			}
		}
		exhausted.Store(false)
		if r := marker.Result(); r.Err != nil {
			t.Errorf("the marker after the records: %v", r.Err)
		}
		reserved.Store(false)
		c.converge()
		c.sameState()
		c.stopAll()
	})
}

// Rule 14: a follower reserves its remaining space for commands. It rejects client records, and catches up when it has
// space. A leader that needs it waits without filling its own log.
func TestRule14FollowerKeepsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		var reserved atomic.Bool
		full := c.members[2]
		c.mod = func(o *Options) {
			if o.Self == full.r {
				o.DiskReserved = &reserved
			}
		}
		c.startAll()
		c.elect(c.members[0])
		l := c.members[0]
		c.fill(l, 1, 0, 3)
		c.converge()
		reserved.Store(true)
		if r := l.p.AppendMarker(t.Context(), Marker{ProducerID: 2, Commit: true}, time.Minute).Result(); r.Err != nil {
			t.Fatal(r.Err)
		}
		c.until("a marker is stored", func() bool { return full.p.Group().LastIndex() == l.p.Group().LastIndex() })
		had := full.p.Group().LastIndex()
		c.fill(l, 1, 3, 3)
		c.until("the other follower has them", func() bool { return c.members[1].p.Group().LastIndex() == l.p.Group().LastIndex() })
		c.stop(l)
		next := c.members[1]
		c.until("another leads", func() bool { return next.p.Group().Raft().State() == raft.Leader })
		last := next.p.Group().LastIndex()
		time.Sleep(10 * time.Minute)
		if full.p.Group().LastIndex() != had || full.p.Err() != nil || next.p.Group().Raft().State() != raft.Leader {
			t.Errorf("entries %d to %d, %v; the other is %s", had, full.p.Group().LastIndex(), full.p.Err(), next.p.Group().Raft().State())
		}
		if n := next.p.Group().LastIndex() - last; n > 150 { // one every 200 ms would be 3000
			t.Errorf("the leader logged %d fences", n)
		}
		reserved.Store(false)
		c.fill(c.leader(), 1, 6, 3)
		c.converge()
		c.sameState()
		c.stopAll()
	})
}

// Rule 16: an elected leader does not serve before its own entry is applied, because it may not know what is committed.
func TestRule16NotServingBeforeTheBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		var slow atomic.Int64
		c.net.delay = func() time.Duration { return time.Duration(slow.Load()) }
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		c.converge()
		n := c.others(l)[0]
		slow.Store(int64(time.Second))
		c.net.mu.Lock()
		e := c.net.nodes[raft.ServerAddress(n.r.String())]
		c.net.mu.Unlock()
		e.ch <- raft.RPC{Command: &raft.TimeoutNowRequest{ProtocolVersion: 3}, RespChan: make(chan raft.RPCResponse, 1)}
		c.until("the election", func() bool { return n.p.Group().Raft().State() == raft.Leader })
		time.Sleep(100 * time.Millisecond)
		if _, ok := n.p.Leading(); ok {
			t.Error("it serves, and nothing of its term is committed")
		}
		if _, err := n.p.Read(ReadRequest{CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1}); !errors.Is(err, ErrLeaderNotReady) {
			t.Errorf("a read: %v", err)
		}
		if r := n.p.Append(batch(1, 1, 0, 3, "x"), -1, time.Second).Result(); !errors.Is(r.Err, ErrLeaderNotReady) {
			t.Errorf("an append: %+v", r)
		}
		n.mu.Lock()
		events := len(n.events)
		n.mu.Unlock()
		if events > 0 {
			t.Errorf("it announced itself: %v", n.events)
		}
		slow.Store(0)
		if c.leader() != n {
			t.Error("it never served")
		}
		c.append(n, batch(1, 1, 0, 3, "x"))
		c.stopAll()
	})
}

// Rule 16: a new leader serves as soon as its fence is applied, even in the middle of one of Raft's batches. Its high
// watermark must by then cover all earlier entries, so that readers miss nothing that was acknowledged.
func TestRule16HighWatermarkBeforeServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		m := &lookingMachine{}
		c.mod = func(o *Options) { o.Machine = m }
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		synctest.Wait()

		next, ready := int64(0), false
		m.look = func() {
			l.p.mu.Lock()
			defer l.p.mu.Unlock()
			next, ready = l.p.hw.Load(), l.p.leadership.ready
		}
		l.p.mu.Lock()
		l.p.leadership.ready = false // as after an election
		fence := l.p.pipeline.fenceTicket(l.p.leadership.currentTerm())
		l.p.mu.Unlock()
		last := l.p.Group().LastIndex()
		entry := func(i uint64, t ticket, offset int64) *raft.Log {
			e := &raft.Log{Index: last + i, Term: fence.term, Type: raft.LogCommand, Extensions: t.put(new([ticketSize]byte))}
			if t.kind == kindBatch {
				b := batch(1, -1, 0, 0, "x")
				b.SetBaseOffset(offset)
				e.Data = b
			}
			return e
		}
		former := ticket{kind: kindBatch, term: fence.term}
		l.dead = true // what follows is not in its log
		fsm{l.p}.ApplyBatch([]*raft.Log{entry(1, former, 3), entry(2, fence, 0), entry(3, former, 4)})
		if !ready || next != 4 {
			t.Errorf("serving: %v, with the high watermark at %d of 4", ready, next)
		}
		c.stopAll()
	})
}

// lookingMachine calls look before it applies anything.
type lookingMachine struct {
	counter
	look func()
}

func (m *lookingMachine) Apply(e segment.Entry, data []byte) any {
	if m.look != nil {
		m.look()
	}
	return m.counter.Apply(e, data)
}

// Rule 16: a call of VerifyLeader does not use a round that had already begun.
func TestRule16RoundsBeginAfterTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		p := c.leader().p
		old := &verifyRound{done: make(chan struct{})}
		p.verify.mu.Lock()
		p.verify.running = old
		p.verify.mu.Unlock()
		answer := make(chan error, 1)
		go func() { answer <- p.VerifyLeader(t.Context()) }()
		synctest.Wait()
		close(old.done)
		synctest.Wait()
		select {
		case err := <-answer:
			t.Fatalf("answered by a round that began before the call: %v", err)
		default:
		}
		p.verify.mu.Lock()
		next := p.verify.next
		p.verify.running, p.verify.next = next, nil
		p.verify.mu.Unlock()
		go p.verify.verifyRounds(next)
		if err := <-answer; err != nil {
			t.Error(err)
		}
		c.stopAll()
	})
}

// Rule 17: an isolated replica asks for pre-votes and gets none, so it does not depose the leader when it returns.
func TestRule17PreVoteIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		c.converge()
		term := l.p.Group().Raft().CurrentTerm()
		away := c.others(l)[0]
		c.isolate(away, true)
		time.Sleep(5 * time.Minute)
		if got := away.p.Group().Raft().CurrentTerm(); got != term {
			t.Errorf("it has raised the term from %d to %d all by itself", term, got)
		}
		c.isolate(away, false)
		time.Sleep(time.Minute)
		if _, ok := l.p.Leading(); !ok {
			t.Error("the leader was deposed")
		}
		c.stopAll()
	})
}

// Rule 19: files below the log start stay until the checkpoint that stands for them is durable.
func TestRule19LogStartWaitsForTheCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes = 1000
		disks := c.disks()
		c.startAll()
		l := c.leader()
		disks[l].SetHook(func(op crashfs.Op, name string) error {
			if strings.Contains(name, checkpointSuffix) && op == crashfs.OpSync {
				return syscall.EIO
			}
			return nil
		})
		c.fill(l, 1, 0, 120)
		if n := len(l.p.log.Segments()); n < 20 { // more than one step deletes
			t.Fatalf("%d segments", n)
		}
		if start, err := l.p.DeleteRecords(t.Context(), -1); err != nil || start != 120 {
			t.Fatalf("%d, %v", start, err)
		}
		time.Sleep(time.Minute)
		if first := l.p.Group().FirstIndex(); first != 1 {
			t.Errorf("the log begins at entry %d, and no checkpoint could be kept", first)
		}
		disks[l].SetHook(nil)
		c.until("segments to go", func() bool { return len(l.p.log.Segments()) == 1 })
		c.stop(l)
		c.start(l)
		c.stopAll()
	})
}

// Rule 19: a follower that follows the leader's log start deletes only records that it has now, not those that later
// get the same offsets.
func TestRule19FollowedStartIsOfWhatIsThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes = 1000
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 20)
		l.p.FollowStart(1000)
		c.until("segments to go", func() bool { return l.p.Group().FirstIndex() > 1 })
		c.fill(l, 1, 20, 40)
		time.Sleep(time.Minute)
		if start := l.p.LogStart(); start > 20 {
			t.Errorf("records from 20 on are new, the log begins at %d", start)
		}
		c.stop(l)
		c.start(l)
		c.stopAll()
	})
}

// Rule 19: Raft's own compaction deletes nothing. Only retention moves the log start.
func TestRule19CompactionIsRetentionsBusiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 5)
		first, last := l.p.Group().FirstIndex(), l.p.Group().LastIndex()
		if err := l.p.store.DeleteRange(first, last-2); err != nil || l.p.life.failed() != nil {
			t.Errorf("%v, %v", err, l.p.life.failed())
		}
		if l.p.Group().FirstIndex() != first || l.p.Group().LastIndex() != last {
			t.Errorf("%d..%d became %d..%d", first, last, l.p.Group().FirstIndex(), l.p.Group().LastIndex())
		}
		c.stopAll()
	})
}

// Rule 19: an older command that is applied later does not set the log start back.
func TestRule19LogStartDoesNotGoBack(t *testing.T) {
	p := newPartition(Options{})
	p.state.next = 10
	for _, c := range []struct{ to, want int64 }{{5, 5}, {3, 5}, {7, 7}, {20, 10}} {
		if _, err := p.applyCommand(encodeLogStart(c.to), math.MaxInt64); err != nil || p.logStart.Load() != c.want {
			t.Errorf("log start %d, want %d (%v)", p.logStart.Load(), c.want, err)
		}
	}
}

// Rule 19: one retention step deletes a limited number of segments, whatever the clock says.
func TestRule19RetentionStepIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes, c.topic.RetentionTime = 300, time.Hour
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 2*retainStep) // timestamps from 1970
		segments := l.p.log.Segments()
		if len(segments) < retainStep+10 {
			t.Fatalf("%d segments", len(segments))
		}
		if _, err := l.p.Retain(t.Context()); err != nil {
			t.Fatal(err)
		}
		if start, most := l.p.LogStart(), segments[retainStep].BaseOffset; start == 0 || start > most {
			t.Errorf("the log start moved to %d in one step, at most %d", start, most)
		}
		c.stopAll()
	})
}

// Rule 6: a log is not wiped for a snapshot that matches it, or that differs at a committed index.
func TestRule6CommittedEntriesStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 5)
		last := l.p.Group().LastIndex()
		term, _ := l.p.Group().Term(last)
		for _, s := range []struct{ index, term uint64 }{{last - 2, term + 1}, {last, term + 1}, {last, term}, {last + 1, term + 1}} {
			if err := l.p.Group().WipeForSnapshot(s.index, s.term); err == nil || errors.Is(err, ErrRestarting) {
				t.Errorf("a log committed to entry %d of term %d is wiped for a snapshot at %d of %d: %v", last, term, s.index, s.term, err)
			}
		}
		c.append(l, batch(1, 1, 0, 5, "x"))
		c.stopAll()
	})
}

// Rule 6: a replica whose log was wiped neither grants nor requests votes until it has its acknowledged entries again.
func TestRule6NoVoteBelowTheFloor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 5)
		c.converge()
		m := c.others(l)[0]
		m.p.integrity.mu.Lock()
		m.p.integrity.identity.voteFloor = m.p.Group().LastIndex() + 3
		m.p.integrity.mu.Unlock()
		ask := func() error {
			return guardTransport(m.p, c.net.join(l.p.Group())).RequestVote("", "", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{})
		}
		if m.p.Group().HasConfiguration() || !errors.Is(ask(), errMayNotVote) {
			t.Error("it votes, and lacks what it acknowledged")
		}
		c.fill(l, 1, 5, 5)
		c.converge()
		if !m.p.Group().HasConfiguration() || errors.Is(ask(), errMayNotVote) {
			t.Error("it has caught up and does not vote")
		}
		c.stopAll()
	})
}

// Rule 15: after a failed store, the gate has admitted tickets that are not in the log. The rest of their epoch would
// follow a hole, so it is void, and appends continue in a new epoch.
func TestRule15FailedStoreVoidsTheEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		disks := c.disks()
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		p := l.p
		p.store.mu.Lock()
		epoch, next := p.store.gate.epoch, p.store.gate.next
		stored := func(n uint64, b []byte) *raft.Log {
			ticket := ticket{kindBatch, p.Group().Raft().CurrentTerm(), epoch, n}
			return &raft.Log{Index: p.Group().LastIndex() + 1, Term: p.Group().Raft().CurrentTerm(), Data: b, Extensions: ticket.put(new([ticketSize]byte))}
		}
		lost := stored(next, batch(1, 1, 0, 3, "lost"))
		p.store.mu.Unlock()
		disks[l].SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpWrite && strings.HasSuffix(name, ".log") {
				return syscall.ENOSPC
			}
			return nil
		})
		if err := p.store.StoreLogs([]*raft.Log{lost}); !errors.Is(err, ErrDiskFull) {
			t.Fatal(err)
		}
		disks[l].SetHook(nil)
		p.store.mu.Lock()
		admitted := p.store.gate.admit(ticket{kindBatch, p.Group().Raft().CurrentTerm(), epoch, next + 1}, p.Group().Raft().CurrentTerm())
		p.store.mu.Unlock()
		if admitted {
			t.Error("an append behind the one that was not stored is let in")
		}
		c.stopAll()
	})
}

// Rule 15: an entry that is out of order, or stored in another term than its ticket's, gets an index but no offset.
func TestRule15OutOfTurnIsVoid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		p := l.p
		term := p.Group().Raft().CurrentTerm()
		p.store.mu.Lock()
		epoch, next := p.store.gate.epoch, p.store.gate.next
		p.store.mu.Unlock()
		for i, k := range []struct {
			t    ticket
			want segment.Type
		}{
			{ticket{kindBatch, term - 1, epoch, next}, segment.Void}, // stored in a later term
			{ticket{kindBatch, term, epoch, next}, segment.Batch},
			{ticket{kindBatch, term, epoch, next + 2}, segment.Void}, // one was dropped
			{ticket{kindBatch, term, epoch, next + 1}, segment.Void},
			{ticket{kindBatch, term, epoch, next + 3}, segment.Void},
			{ticket{kindBatch, term, epoch + 1, 0}, segment.Batch},
			{ticket{kindBatch, term, epoch, next + 4}, segment.Void},
		} {
			// The leader must know that it has submitted these tickets, in whichever epoch it is by now.
			p.mu.Lock()
			p.pipeline.nextTicket, p.pipeline.submittedTickets = next+5, next+5
			p.mu.Unlock()

			index, end := p.Group().LastIndex()+1, p.log.NextOffset()
			e := &raft.Log{Index: index, Term: term, Data: batch(1, -1, 0, 0, "x"), Extensions: k.t.put(new([ticketSize]byte))}
			if err := p.store.StoreLogs([]*raft.Log{e}); err != nil {
				t.Fatal(err)
			}
			typ, _, _ := p.log.Type(index)
			if typ != k.want || (p.log.NextOffset() > end) != (k.want == segment.Batch) {
				t.Errorf("ticket %d: stored as %v, offset %d after %d", i, typ, p.log.NextOffset(), end)
			}
		}
		c.stopAll()
	})
}

// Rule 15: a late ticket of an old epoch does not break the current epoch, whose next ticket is already issued.
func TestRule15LateTicketEndsNoEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		p := l.p
		p.mu.Lock()
		late := ticket{kindBatch, p.leadership.currentTerm(), p.pipeline.epoch - 1, 0}
		p.pipeline.nextTicket++
		p.mu.Unlock()
		e := &raft.Log{Index: p.Group().LastIndex() + 1, Term: late.term, Data: batch(1, -1, 0, 0, "x"), Extensions: late.put(new([ticketSize]byte))}
		if err := p.store.StoreLogs([]*raft.Log{e}); err != nil {
			t.Fatal(err)
		}
		p.mu.Lock()
		ended := p.pipeline.broken || p.pipeline.epoch != late.epoch+1
		p.pipeline.nextTicket--
		p.mu.Unlock()
		if typ, _, _ := p.log.Type(e.Index); ended || typ != segment.Void {
			t.Errorf("stored as %v, the epoch is over: %v", typ, ended)
		}
		c.stopAll()
	})
}

// Rule 15: while appends are in flight leadership is not handed over, however long that takes.
func TestRule15TransferWaitsForAppends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		c.converge()
		to := c.others(l)[0]
		c.isolate(l, true)
		under := l.p.Append(batch(1, 1, 0, 3, "x"), -1, time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := l.p.TransferLeadership(ctx, to.r); err == nil || !strings.Contains(err.Error(), "1 appends in flight") {
			t.Errorf("handed over with an append in flight: %v", err)
		}
		c.isolate(l, false)
		if r := under.Result(); r.Err != nil {
			t.Errorf("the append: %v", r.Err)
		}
		c.stopAll()
	})
}

func TestTransferIsRememberedForAMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		c.converge()
		to := c.others(l)[0]
		if l.p.JustTransferred() || to.p.JustTransferred() {
			t.Error("a replica reports a transfer before there was one")
		}
		if err := l.p.TransferLeadership(t.Context(), to.r); err != nil || !l.p.JustTransferred() {
			t.Errorf("the old leader does not report its transfer, whose result was %v", err)
		}
		<-time.After(transferAftermath)
		if l.p.JustTransferred() {
			t.Error("the old leader still reports its transfer, although the election is over")
		}
		c.stopAll()
	})
}

// A log start in the middle of a segment can last long. The check for deletable segments after each append must not
// allocate.
func TestLogStartWithinASegmentCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes = 1000
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 30)
		start := l.p.log.Segments()[2].BaseOffset
		if _, err := l.p.DeleteRecords(t.Context(), start+1); err != nil {
			t.Fatal(err)
		}
		c.until("segments to go", func() bool { return l.p.log.StartOffset() == start })
		synctest.Wait()
		if to, _ := l.p.retention.deletableUpTo(); to >= 0 {
			t.Fatalf("files may go up to offset %d", to)
		}
		if n := testing.AllocsPerRun(100, func() { l.p.retention.deletableUpTo() }); n > 0 {
			t.Errorf("a look takes %v allocations", n)
		}
		c.stopAll()
	})
}
