package partition

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

const testSleepAfter = 30 * time.Second

// sleepyCluster is a group of three whose replicas sleep. Each has its own simulated disk.
type sleepyCluster struct {
	*testCluster
	disks  map[*member]*crashfs.FS
	boot   string
	wakes  atomic.Int64
	manual atomic.Bool // a stand-in's request to be woken is ignored
	wg     sync.WaitGroup
}

// newSleepyCluster opens three unwritten replicas, of which the first is the stand-in.
func newSleepyCluster(t *testing.T, configure func(*sleepyCluster)) *sleepyCluster {
	c := &sleepyCluster{testCluster: newTestCluster(t, 3), disks: map[*member]*crashfs.FS{}, boot: "boot 1"}
	t.Cleanup(c.wg.Wait)
	for i, m := range c.members {
		m.dir, c.disks[m] = "/data/topic-0", crashfs.New(uint64(i))
	}
	c.fs = func(m *member) vfs.FS { return c.disks[m] }
	c.mod = func(o *Options) {
		i := slices.IndexFunc(c.members, func(m *member) bool { return m.r == o.Self })
		o.Host, o.Asleep, o.BootID = &testHost{c, c.members[i]}, true, c.boot
	}
	if configure != nil {
		configure(c)
	}
	for _, m := range c.members {
		m.p = OpenUnwritten(c.options(m))
		m.live.Store(m.p)
	}
	c.members[0].p.Sleep().Stand(true)
	return c
}

// reachable returns the open replicas that m can reach, including its own.
func (c *sleepyCluster) reachable(m *member) (peers []*member) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for _, other := range c.members {
		link := [2]raft.ServerAddress{raft.ServerAddress(m.r.String()), raft.ServerAddress(other.r.String())}
		if other.live.Load() != nil && !c.net.cut[link] {
			peers = append(peers, other)
		}
	}
	return peers
}

// campaign starts the replicas that m can reach, and then an election on m.
func (c *sleepyCluster) campaign(m *member) {
	for _, other := range c.reachable(m) {
		if p := other.live.Load(); p != nil && p.Sleep().Start() {
			c.wakes.Add(1)
		}
	}
	addr := raft.ServerAddress(m.r.String())
	if e := c.net.reach(addr, addr); e != nil {
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(addr), Addr: []byte(addr)}
		_, _ = e.ask(e, &raft.TimeoutNowRequest{RPCHeader: header}, nil)
	}
}

func (c *sleepyCluster) untilAsleep(members ...*member) {
	c.t.Helper()
	c.until("the replicas to sleep", func() bool {
		return !slices.ContainsFunc(members, func(m *member) bool { return m.p.Sleep().Point() == nil })
	})
}

func (c *sleepyCluster) isolate(m *member, cut bool) {
	for _, other := range c.members {
		if other != m {
			c.net.setCut(m.r, other.r, cut)
		}
	}
}

// testHost does for one member what package cluster does.
type testHost struct {
	c *sleepyCluster
	m *member
}

func (*testHost) SleepAfter() time.Duration       { return testSleepAfter }
func (*testHost) MaySleep([]Replica) bool         { return true }
func (*testHost) Failed(Replica) bool             { return false }
func (*testHost) Create(build func() error) error { return build() }
func (*testHost) Started()                        {}
func (*testHost) Resumed(*Partition, int32)       {}
func (*testHost) Stopped()                        {}

func (h *testHost) Alive(r Replica) bool {
	return slices.ContainsFunc(h.c.reachable(h.m), func(m *member) bool { return m.r == r })
}

func (h *testHost) Wake() {
	if !h.c.manual.Swap(true) {
		h.c.wg.Go(func() { h.c.campaign(h.m) })
	}
}

func (h *testHost) Slept(at *SleepPoint) {
	if at.Leader != h.m.r.Node {
		return
	}
	h.c.manual.Store(false)
	for _, m := range h.c.reachable(h.m) {
		if p := m.live.Load(); p != nil && m != h.m {
			p.Sleep().Follow(at)
		}
	}
}

func (h *testHost) SendQuestions() {}

func (h *testHost) Confirm(at *SleepPoint) <-chan error {
	same := 0
	for _, m := range h.c.reachable(h.m) {
		if term, _ := m.votes.GetUint64([]byte(keyCurrentTerm)); term <= at.Term {
			same++
		}
	}
	result := make(chan error, 1)
	if same > len(at.Voters)/2 {
		result <- nil
	} else {
		result <- errors.New("no majority")
	}
	return result
}

func readAt(p *Partition, offset int64, epoch int32) error {
	res, err := p.Read(ReadRequest{Offset: offset, CurrentEpoch: epoch, LastFetchedEpoch: -1, MaxBytes: 1 << 20})
	res.Release()
	return err
}

// An unwritten replica answers readers without a directory. Its first appends wake it, and are stored in order.
func TestUnwrittenReplicaWakesForAppends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, func(c *sleepyCluster) { c.topic.MinInsyncReplicas = 3 })
		m := c.members[0]
		testkit.Must(t, readAt(m.p, 0, UnwrittenEpoch))
		if err := readAt(m.p, 1, -1); !errors.Is(err, ErrOffsetOutOfRange) {
			t.Errorf("a read beyond the end: %v", err)
		}
		if _, err := c.disks[m].Stat(m.dir); !errors.Is(err, fs.ErrNotExist) || c.wakes.Load() != 0 {
			t.Fatalf("reading made a directory (%v) or woke %d replicas", err, c.wakes.Load())
		}
		var pending []*Pending
		for i := range 20 {
			pending = append(pending, m.p.Append(batch(1, 7, 0, int32(i), "x"), -1, time.Minute))
		}
		for i, w := range pending {
			if r := w.Result(); r.Err != nil || r.BaseOffset != int64(i) {
				t.Fatalf("append %d: %+v", i, r)
			}
		}
		epoch, end, err := m.p.EpochEnd(t.Context(), UnwrittenEpoch)
		if epoch != UnwrittenEpoch || end != 0 || err != nil {
			t.Errorf("the unwritten epoch is reported as %d, ending at %d: %v", epoch, end, err)
		}
	})
}

// Rule L1: a leader that sleeps has stopped Raft, and appends again only in a later term. Its leadership continues.
func TestRuleL1NoAppendInTheTermOfASleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, func(c *sleepyCluster) { c.machine = true })
		m := c.members[0]
		c.append(m, batch(1, 7, 0, 0, "before"))
		before, _ := m.p.Leading()
		old := m.p.Group().Raft()
		guard := m.p.BeginTxnVerification(9, 0)
		c.untilAsleep(c.members...)
		if old.State() != raft.Shutdown {
			old.Shutdown()
			t.Fatal("Raft still runs in the term in which the followers were told to sleep")
		}
		if r := m.p.Append(batch(1, 7, 0, 0, "before"), -1, time.Minute).Result(); r.Err != nil || r.BaseOffset != 0 {
			t.Errorf("a duplicate: %+v", r)
		}
		if m.p.Sleep().Point() == nil {
			t.Error("a duplicate woke the partition")
		}
		testkit.Must(t, m.p.ProposeIn(UnwrittenEpoch, []byte{5}, time.Minute).Result().Err)
		c.append(m, batch(1, 7, 0, 1, "after"))
		if epoch := m.p.EpochAt(1); epoch <= before {
			t.Errorf("a record was appended in epoch %d after a sleep in epoch %d", epoch, before)
		}
		if !m.p.LeadsSince(UnwrittenEpoch) || readAt(m.p, 0, before) != nil || m.p.Voided(guard) {
			t.Error("the sleep interrupted the leadership")
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if !slices.Equal(m.events, []string{"true/1"}) {
			t.Errorf("the state machine was told %v", m.events)
		}
	})
}

// A stand-in has checked its held proposals against its own log. If another leader has logged anything since, they are
// not logged, even if the stand-in leads again.
func TestRuleL1HeldProposalsNeedAnUnchangedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, nil)
		stale, other := c.members[0], c.members[1]
		c.append(stale, batch(1, 7, 0, 0, "first"))
		c.untilAsleep(c.members...)
		at := stale.p.Sleep().Point()
		c.isolate(stale, true)
		other.p.Sleep().Stand(true)
		c.append(other, batch(1, 7, 0, 1, "second"))
		held := stale.p.Append(batch(1, 7, 0, 1, "second"), -1, time.Minute)
		c.isolate(stale, false)
		stale.p.Sleep().Start()
		if err := held.Result().Err; !errors.Is(err, ErrNotLeader) {
			t.Fatalf("the held append: %v", err)
		}
		c.converge()
		c.elect(stale)
		epoch, _ := stale.p.Leading()
		if stale.p.unchangedUntil(at, uint64(epoch)) || stale.p.LeadsSince(int32(at.Term)) {
			t.Error("the leadership continues across another leader's entries")
		}
		if got := values(t, stale.p); len(got) != 2 {
			t.Errorf("the log holds %v", got)
		}
	})
}

// Rule L2: a stand-in whose group has woken behind a cut link gives no final answer.
func TestRuleL2StaleStandInIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, nil)
		stale, other := c.members[0], c.members[1]
		c.append(stale, batch(1, -1, 0, 0, "first"))
		c.untilAsleep(c.members...)
		if errs := VerifyLeaders(t.Context(), []*Partition{stale.p, other.p}); errs[0] != nil || errs[1] == nil {
			t.Errorf("the stand-in and a follower were verified with %v", errs)
		}
		c.isolate(stale, true)
		other.p.Sleep().Stand(true)
		c.append(other, batch(5, -1, 0, 0, "more"))
		c.isolate(stale, false)
		if err := readAt(stale.p, 4, -1); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a read of a valid offset: %v", err)
		}
		if errs := VerifyLeaders(t.Context(), []*Partition{stale.p}); !errors.Is(errs[0], ErrNotLeader) {
			t.Errorf("the stale stand-in was verified with %v", errs[0])
		}
	})
}

// Rule L3: every sleeping replica has applied and synced its whole log. After a power loss it opens asleep, with all
// records, whatever the flush policy.
func TestRuleL3SleepersSurviveAPowerLoss(t *testing.T) {
	for _, fsync := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newSleepyCluster(t, func(c *sleepyCluster) { c.topic.Fsync, c.machine = fsync, true })
			// The followers learn of the last commit only when they are told to sleep, and no background flush runs.
			c.timing.Commit = time.Hour
			for _, m := range c.members {
				m.p.o.Timing.Commit = time.Hour
			}
			c.append(c.members[0], batch(3, 7, 0, 0, "x"))
			c.untilAsleep(c.members...)
			for _, m := range c.members {
				if records, _ := m.mach.values(); records != 3 || m.p.HighWatermark() != 3 {
					t.Errorf("%s has applied %d records, up to offset %d", m.r, records, m.p.HighWatermark())
				}
			}
			c.boot = "boot 2"
			for _, m := range c.members {
				next := c.disks[m].Crash()
				m.dead = true
				c.stop(m)
				m.dead, c.disks[m] = false, next
				if p := c.start(m); p.Sleep().Point() == nil || len(values(t, p)) != 3 || !p.log.Recovery().Clean && !fsync {
					t.Errorf("fsync %v: %s opened as %+v, %+v", fsync, m.r, p.Status(), p.log.Recovery())
				}
			}
			c.members[2].p.Sleep().Stand(true)
			if offset := c.append(c.members[2], batch(1, 7, 0, 3, "y")); offset != 3 {
				t.Errorf("the next record has offset %d", offset)
			}
		})
	}
}

// A leader stays awake while a live follower lacks entries, but not for a follower that is down.
func TestLaggingFollowerKeepsTheGroupAwake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, nil)
		leader, behind := c.members[0], c.members[2]
		c.append(leader, batch(1, -1, 0, 0, "x"))
		c.converge()
		behind.p.group.running.Load().stop()
		c.append(leader, batch(1, -1, 0, 0, "y"))
		time.Sleep(4 * testSleepAfter)
		if leader.p.Sleep().Asleep() {
			t.Fatal("the leader sleeps although a live follower lags")
		}
		c.stop(behind)
		c.untilAsleep(c.members[:2]...)
		if at := leader.p.Sleep().Point(); at.IsInSync(behind.r) || !at.IsInSync(c.members[1].r) {
			t.Errorf("it sleeps at %+v", at)
		}
	})
}

// A stand-in that cannot be elected gives up its leadership, as a leader without a majority does.
func TestStandInWithoutAMajorityGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, nil)
		m := c.members[0]
		c.isolate(m, true)
		if err := m.p.Append(batch(1, -1, 0, 0, "x"), -1, time.Hour).Result().Err; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the append: %v", err)
		}
		if _, leads := m.p.Leading(); leads {
			t.Error("it still leads")
		}
	})
}

// Rule L5: a sleeping replica says when retention is due. Retention then deletes the files of all replicas.
func TestRuleL5RetentionOfASleepingPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, func(c *sleepyCluster) { c.topic.RetentionTime = time.Hour })
		m := c.members[0]
		written := time.Now()
		b := batch(1, -1, 0, 0, "x")
		b.SetLogAppendTime(written.UnixMilli())
		c.append(m, b)
		c.untilAsleep(c.members...)
		for _, m := range c.members {
			if due := m.p.Due(); due.Sub(written.Add(time.Hour)).Abs() > time.Millisecond {
				t.Fatalf("%s is due at %v, for a record of %v", m.r, due, written)
			}
		}
		time.Sleep(time.Hour)
		for _, m := range slices.Backward(c.members) {
			_, err := m.p.Retain(context.Background())
			testkit.Must(t, err)
		}
		c.untilAsleep(c.members...)
		for _, m := range c.members {
			state := fmt.Sprint(m.p.LogStart(), m.p.log.StartOffset(), m.p.Due().IsZero())
			if state != "1 1 true" {
				t.Errorf("%s: log start, start of the files, and nothing due: %s", m.r, state)
			}
		}
	})
}
