package partition

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// Rule 12: a topic switches to fsync, and the power fails before its next append. The earlier entries were never
// promised to be durable, so losing them is not corruption.
func TestRule12SwitchToFsyncIsNoDamage(t *testing.T) {
	lost := 0
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 1)
			m := c.members[0]
			m.dir = "/data/topic-0"
			disk := crashfs.New(seed)
			boot := "boot 1"
			c.fs = func(*member) vfs.FS { return disk }
			c.mod = func(o *Options) { o.BootID = boot }
			c.topic.Fsync = false
			c.startAll()
			c.leader()
			time.Sleep(1500 * time.Millisecond) // between two flushes
			for i := range 20 {
				c.append(m, batch(1, 1, 0, int32(i), "x"))
			}
			index := m.p.applied.Load()
			kept := func() hwMark {
				mf, err := openMark(disk, m.dir)
				if err != nil {
					t.Fatal(err)
				}
				return mf.last
			}
			m.p.wakeup.signal() // otherwise the loop runs within a second, after a flush
			c.until("the mark to be written", func() bool { return kept().index == index })
			f, err := disk.OpenFile(filepath.Join(m.dir, markName), os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			if err := f.Sync(); err != nil { // the mark survives, as the kernel may choose
				t.Fatal(err)
			}
			f.Close()
			if err := disk.SyncDir(m.dir); err != nil {
				t.Fatal(err)
			}
			synctest.Wait() // the loop does not see the new policy before the power fails
			c.mu.Lock()
			c.topic.Fsync = true
			c.mu.Unlock()
			next := disk.Crash()
			m.dead = true
			c.stop(m)
			m.dead = false
			disk, boot = next, "boot 2"
			p, err := Open(c.options(m))
			if err == nil {
				p.Close()
			}
			u, ok := errors.AsType[*Unclean](err)
			if !ok {
				t.Errorf("seed %d: %v", seed, err)
			} else if u.LogPosition.LastIndex < index {
				lost++
			}
		})
	}
	if lost == 0 {
		t.Error("nothing was ever lost")
	}
}

// powered is a test cluster whose machines lose power, each with a disk and a boot id of its own.
type powered struct {
	*testCluster
	mu    sync.Mutex
	disks map[*member]*crashfs.FS
	boots map[Replica]int
}

func newPowered(t *testing.T, n int, seed uint64, fsync bool) *powered {
	c := &powered{testCluster: newTestCluster(t, n), disks: map[*member]*crashfs.FS{}, boots: map[Replica]int{}}
	c.topic.Fsync = fsync
	for i, m := range c.members {
		c.equip(m, seed*10+uint64(i))
	}
	c.fs = func(m *member) vfs.FS {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.disks[m]
	}
	c.mod = func(o *Options) {
		c.mu.Lock()
		defer c.mu.Unlock()
		o.BootID = fmt.Sprintf("boot %d of %d", c.boots[o.Self], o.Self.Node)
	}
	return c
}

func (c *powered) equip(m *member, seed uint64) {
	m.dir = "/data/topic-0"
	disk := crashfs.New(seed)
	if err := errors.Join(disk.MkdirAll("/data", 0o755), disk.SyncDir("/")); err != nil { // the broker's part
		c.t.Fatal(err)
	}
	c.disks[m] = disk
}

// recoverKilled recovers a log and then cuts the power. Before that, it interrupts Recover at each of its operations in
// turn, by a kill followed by a power loss. It returns the number of operations.
func (c *powered) recoverKilled(m *member, term uint64, top LogPosition) (operations int) {
	c.t.Helper()
	for n := 1; ; n++ {
		c.disks[m].SetHook(killAt(c.disks[m], n))
		if Recover(c.options(m), term, top.LastTerm, top.LastIndex) == nil {
			operations = n
			break
		}
		c.lose(n%2 == 0, m)
	}
	c.disks[m].SetHook(nil)
	if err := Recover(c.options(m), term, top.LastTerm, top.LastIndex); err != nil {
		c.t.Errorf("once more: %v", err)
	}
	c.lose(false, m)
	return operations
}

// lose cuts the power of the machines at once, or with kill only ends their processes. Their disks remain.
func (c *powered) lose(kill bool, ms ...*member) {
	c.t.Helper()
	next := map[*member]*crashfs.FS{}
	for _, m := range ms {
		m.dead = true
		if kill {
			next[m] = c.disks[m].Kill()
		} else {
			next[m] = c.disks[m].Crash()
		}
	}
	for _, m := range ms {
		c.stop(m)
		m.dead = false
		c.mu.Lock()
		c.disks[m] = next[m]
		if !kill {
			c.boots[m.r]++
		}
		c.mu.Unlock()
	}
}

// rests opens a replica that must turn out unclean.
func (c *powered) rests(m *member) LogPosition {
	c.t.Helper()
	p, err := Open(c.options(m))
	u, ok := errors.AsType[*Unclean](err)
	if !ok {
		if err == nil {
			p.Close()
		}
		c.t.Fatalf("%s opens after a loss of power: %v", m.r, err)
	}
	return u.LogPosition
}

// Rule 13: a replica that lost power while running without sync does not start, however often it is reopened. One that
// was only killed, or had stopped cleanly, starts normally.
func TestRule13UncleanReplicaRests(t *testing.T) {
	for _, fsync := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newPowered(t, 3, 1, fsync)
			c.startAll()
			l := c.leader()
			c.fill(l, 1, 0, 20)
			c.converge()
			c.lose(true, c.members...)
			c.startAll()
			l = c.leader()
			if hw := l.p.HighWatermark(); hw != 20 {
				t.Errorf("fsync %v: high watermark %d after a kill of all", fsync, hw)
			}
			c.converge()
			m := c.members[0]
			c.stop(m)
			c.lose(false, m)
			c.start(m) // it had stopped cleanly
			c.fill(c.leader(), 1, 20, 20)
			c.converge()
			c.lose(false, m)
			if fsync {
				c.start(m)
				c.converge()
				c.stopAll()
				return
			}
			s := c.rests(m)
			if again := c.rests(m); fmt.Sprint(again) != fmt.Sprint(s) {
				t.Errorf("%+v, then %+v", s, again)
			}
			c.lose(true, m)
			c.lose(false, m)
			if again := c.rests(m); fmt.Sprint(again) != fmt.Sprint(s) {
				t.Errorf("%+v, then %+v", s, again)
			}
			if len(s.Voters) != 3 || s.LastIndex == 0 || s.Term < s.LastTerm {
				t.Errorf("%+v", s)
			}
			c.fill(c.leader(), 1, 40, 5) // the others go on
			c.stopAll()
		})
	}
}

// Rule 13: after a corrupt journal, a replica that was written since its last clean stop does not start, even when
// reopened. Other replicas start normally.
func TestRule13DoubtedReplicaRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPowered(t, 3, 1, true)
		c.startAll()
		c.fill(c.leader(), 1, 0, 20)
		c.converge()
		written, idle := c.members[0], c.members[1]
		c.lose(false, written)
		c.stop(idle)
		c.lose(false, idle)
		for _, m := range []*member{written, idle} {
			if err := MarkSuspect(c.disks[m], m.dir); err != nil {
				t.Fatal(err)
			}
			c.lose(false, m)
		}
		c.start(idle)
		c.rests(written)
		c.rests(written)
		c.fill(c.leader(), 1, 20, 5)
		c.stopAll()
	})
}

// Rule 13: all replicas lose power under load. The one with the best log continues alone, despite a crash at any
// operation of its recovery. It has a prefix of the records, including all that were acknowledged before the reported
// flush time. The others rejoin as new replicas.
func TestRule13AllLosePower(t *testing.T) {
	lost := 0
	for seed := range uint64(24) {
		synctest.Test(t, func(t *testing.T) {
			c := newPowered(t, 3, seed, false)
			c.topic.SegmentBytes = 20000
			c.startAll()
			l := c.leader()
			var acked []time.Time // by offset
			for i := range 40 + int(seed)*37 {
				c.append(l, batch(1, 1, 0, int32(i), fmt.Sprint("value ", i)))
				acked = append(acked, time.Now())
				time.Sleep(time.Duration(i%7) * 15 * time.Millisecond)
			}
			c.lose(false, c.members...)
			var best *member
			var top LogPosition
			since := time.Now()
			known, term := int64(-1), uint64(0)
			for _, m := range c.members {
				s := c.rests(m)
				if s.Flushed.Before(since) {
					since = s.Flushed
				}
				known, term = max(known, s.Known), max(term, s.Term)
				if best == nil || s.LastTerm > top.LastTerm || s.LastTerm == top.LastTerm && s.LastIndex > top.LastIndex {
					best, top = m, s
				}
			}
			if int64(len(acked)) > top.LogEnd {
				lost++
				if at := acked[top.LogEnd]; at.Before(since) {
					t.Errorf("seed %d: offset %d is lost, acknowledged at %v, though all before %v is said to be there", seed, top.LogEnd, at, since)
				}
			}
			if known > int64(len(acked)) {
				t.Errorf("seed %d: %d records were acknowledged, known are %d", seed, len(acked), known)
			}
			n := c.recoverKilled(best, term+1, top)
			t.Logf("seed %d: %d operations; offsets 0..%d of %d are left", seed, n, top.LogEnd, len(acked))
			c.start(best)
			c.leader(best)
			if hw := best.p.HighWatermark(); hw != top.LogEnd {
				t.Errorf("seed %d: high watermark %d of a log to %d", seed, hw, top.LogEnd)
			}
			for i, v := range values(t, best.p) {
				if want := fmt.Sprintf("%d=value %d", i, i); v != want {
					t.Fatalf("seed %d: %s instead of %s", seed, v, want)
				}
			}
			if err := Recover(Options{
				Self: best.r, TopicID: [16]byte{1}, Dir: best.dir, FS: c.disks[best], Votes: best.votes, Sync: c.sync,
				Config: c.options(best).Config,
			}, term+1, 0, 0); !errors.Is(err, ErrLogChanged) {
				t.Errorf("seed %d: it is led, and recovered once more: %v", seed, err)
			}
			c.stopAll()
		})
	}
	if lost == 0 {
		t.Error("nothing was ever lost")
	}
}

// All replicas lose power, and possibly applied ledger commands. The chosen log has the recovery command exactly once
// and before anything else, however the recovery is interrupted.
func TestRuleQ12RecoveredStandsFirst(t *testing.T) {
	for seed := range uint64(8) {
		synctest.Test(t, func(t *testing.T) {
			c := newPowered(t, 1, seed, false)
			m := c.members[0]
			boot, book := c.mod, &tally{}
			c.mod = func(o *Options) {
				boot(o)
				book = &tally{}
				o.Machine = book
			}
			c.startAll()
			c.fill(c.leader(), 1, 0, 30)
			c.settle(m, 10)
			c.lose(false, m)
			s := c.rests(m)
			for n := 1; ; n++ { // killed, then without power, at each operation in turn
				c.disks[m].SetHook(killAt(c.disks[m], n))
				if Recover(c.options(m), s.Term+1, s.LastTerm, s.LastIndex) == nil {
					break
				}
				c.lose(n%2 == 0, m)
			}
			c.disks[m].SetHook(nil)
			c.start(m)
			c.leader(m)
			c.fill(m, 2, 0, 5)
			c.stopAll()
			if book.recovered != 1 || book.start != s.LogEnd || book.end != s.LogEnd+5 {
				t.Errorf("seed %d: the ledger heard of %d recoveries, at offset %d, want 1 at %d; it ends at %d", seed, book.recovered, book.start, s.LogEnd, book.end)
			}
		})
	}
}

// All replicas lose power right after a commit marker was acknowledged, which the coordinator does not resend. The
// marker of the producer's next transaction must not decide this one.
func TestMarkersAreSynced(t *testing.T) {
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			c := newPowered(t, 3, seed, false)
			c.startAll()
			l := c.leader()
			c.appendTxn(l, txnBatch(1, 7, 0, 0, "x"))
			time.Sleep(3 * time.Second) // it is flushed
			c.mark(l, Marker{ProducerID: 7, ProducerEpoch: 1, Commit: true, TransactionVersion: 2})
			c.lose(false, c.members...)
			var best *member
			var top LogPosition
			term := uint64(0)
			for _, m := range c.members {
				s := c.rests(m)
				term = max(term, s.Term)
				if best == nil || s.LastTerm > top.LastTerm || s.LastTerm == top.LastTerm && s.LastIndex > top.LastIndex {
					best, top = m, s
				}
			}
			if err := Recover(c.options(best), term+1, top.LastTerm, top.LastIndex); err != nil {
				t.Fatal(err)
			}
			c.start(best)
			c.leader(best)
			c.mark(best, Marker{ProducerID: 7, ProducerEpoch: 2, TransactionVersion: 2})
			if got := readCommitted(t, best.p); len(got) != 1 || got[0] != 0 {
				t.Errorf("seed %d: the committed transaction is gone: %v", seed, got)
			}
			c.stopAll()
		})
	}
}

// Rule 13: a replica that lost power stays unclean even if opening it fails for another reason, because its log is not
// closed cleanly. The cases are a replica that was clean when chosen and has changed since, and an identity that cannot
// be written.
func TestRule13UncleanWhateverFails(t *testing.T) {
	for _, chosen := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newPowered(t, 3, 1, false)
			c.startAll()
			c.fill(c.leader(), 1, 0, 20)
			c.converge()
			m := c.members[0]
			s := m.p.LogPosition()
			c.lose(false, m)
			if chosen {
				if err := Recover(c.options(m), s.Term+10, s.LastTerm, s.LastIndex+1); !errors.Is(err, ErrLogChanged) {
					t.Errorf("it is what it was: %v", err)
				}
			} else {
				c.disks[m].SetHook(func(op crashfs.Op, name string) error {
					if strings.HasPrefix(filepath.Base(name), identityName) {
						return syscall.ENOSPC
					}
					return nil
				})
				if p, err := Open(c.options(m)); !errors.Is(err, syscall.ENOSPC) {
					t.Errorf("its identity cannot be written: %v", err)
					if err == nil {
						p.Close()
					}
				}
				c.disks[m].SetHook(nil)
			}
			c.rests(m)
			c.stopAll()
		})
	}
}

// Rule 13: the chosen replica's broker crashes before the recovery is recorded as finished, and restarts with metadata
// from before the choice. The replica must not lead until current metadata allows it, or the recovery could never
// finish.
func TestRule13ChosenWaitsForMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPowered(t, 3, 1, false)
		old := true
		mod := c.mod
		c.mod = func(o *Options) {
			mod(o)
			o.OldMetadata = old
		}
		c.startAll()
		c.fill(c.leader(), 1, 0, 20)
		c.converge()
		c.lose(false, c.members...)
		m := c.members[0]
		s := c.rests(m)
		for range 2 {
			if err := Recover(c.options(m), s.Term+1, s.LastTerm, s.LastIndex); err != nil {
				t.Fatal(err)
			}
			if p, err := Open(c.options(m)); !errors.Is(err, ErrChosen) {
				if err == nil {
					p.Close()
				}
				t.Fatalf("opened by old metadata: %v", err)
			}
			c.lose(false, m)
		}
		for _, old = range []bool{false, true} {
			c.start(m)
			c.leader(m)
			c.stop(m)
		}
	})
}

// killAt ends the process at the n-th operation of the file system.
func killAt(disk *crashfs.FS, n int) func(crashfs.Op, string) error {
	var left atomic.Int64
	left.Store(int64(n))
	return func(crashfs.Op, string) error {
		if left.Add(-1) == 0 {
			disk.Kill()
		}
		return nil
	}
}

// Rule 19: a clock jump of two days does not make the leader expire its producers, whose next batches would be
// rejected.
func TestRule19JumpedClockForgetsNoProducer(t *testing.T) {
	for _, guarded := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 1)
			var jump atomic.Int64
			c.mod = func(o *Options) {
				o.MaxProducers = 5 // so few that none is exempt as one of the most recent
				o.Now = func() time.Time { return time.Now().Add(time.Duration(jump.Load())) }
				o.ClockTrusted = func(now time.Time) error {
					if guarded && time.Until(now) > time.Hour {
						return errors.New("far from the others")
					}
					return nil
				}
			}
			c.startAll()
			l := c.leader()
			c.fill(l, 1, 0, 5)
			jump.Store(int64(48 * time.Hour))
			time.Sleep(2 * expiryEvery)
			r := l.p.Append(batch(1, 1, 0, 5, "x"), -1, time.Second).Result()
			if (r.Err == nil) != guarded {
				t.Errorf("guarded %v: the producer's next batch: %v", guarded, r.Err)
			}
			c.stopAll()
		})
	}
}
