package partition

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/segment"
)

// watched is a state machine that reports when a checkpoint asks for its snapshot.
type watched struct {
	counter
	asked func()
}

func (w *watched) Snapshot() []byte {
	w.asked()
	return w.counter.Snapshot()
}

// isFree reports whether another goroutine could take the lock now.
func isFree(m *iolock.Mutex) bool {
	taken := make(chan struct{})
	go func() {
		m.Lock()
		defer m.Unlock()
		close(taken)
	}()
	select {
	case <-taken:
		return true
	case <-time.After(time.Microsecond): // synctest's clock advances only when all goroutines are blocked
		return false
	}
}

// The cleaner starts a checkpoint under applyMu, which is also held while waiting for running checkpoints. So none
// starts during that wait, whether the replica closes or its group restarts.
func TestNoCheckpointBeginsDuringTheWait(t *testing.T) {
	for _, what := range []string{"close", "restart"} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 1)
				var p *Partition
				var idle atomic.Bool
				asked := 0
				c.mod = func(o *Options) {
					o.Machine = &watched{asked: func() {
						if !idle.Load() {
							return
						}
						if asked++; isFree(&p.applyMu) {
							t.Error("the cleaner begins a checkpoint without the lock")
						}
					}}
				}
				c.startAll()
				p = c.leader().p
				c.fill(c.members[0], 1, 0, 3)
				testkit.Must(t, p.store.roll())
				idle.Store(true)
				p.captureIdle()
				idle.Store(false)
				if asked == 0 {
					t.Fatal("there was no checkpoint to begin")
				}
				synctest.Wait()

				written := make(chan struct{})
				p.life.bg.Go(func() { <-written }) // a checkpoint on a slow disk
				before := p.group.running.Load()
				closed := make(chan error, 1)
				if what == "close" {
					go func() { closed <- p.Close() }()
				} else {
					p.group.requestRestart(restartRequest{why: "a test"})
				}
				synctest.Wait()
				if isFree(&p.applyMu) {
					t.Error("a checkpoint may begin while those under way are waited for")
				}
				close(written)
				if what == "close" {
					testkit.Must(t, <-closed)
					return
				}
				c.until("the restart", func() bool { return p.group.running.Load() != before })
				c.stopAll()
			})
		})
	}
}

// A wipe removes the checkpoints and then the log. The cleaner must not start a checkpoint meanwhile, because it would
// outlive the log.
func TestNoCheckpointBeginsDuringAWipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		disks := c.disks()
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 5)
		c.converge()
		c.isolate(l, true)
		l.p.Append(batch(1, 1, 0, 5, "only here"), -1, 0)
		c.until("an entry that is not committed", func() bool { return l.p.Group().LastIndex() > l.p.Group().Committed() })
		last := l.p.Group().LastIndex()
		wiped := 0
		disks[l].SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpRemove && strings.HasSuffix(name, "/"+wipeName) {
				if wiped++; isFree(&l.p.applyMu) {
					t.Error("a checkpoint may begin during the wipe")
				}
			}
			return nil
		})
		if err := l.p.Group().WipeForSnapshot(last, 1000); !errors.Is(err, ErrRestarting) {
			t.Fatal(err)
		}
		c.until("the wipe", func() bool { return l.p.Group().LastIndex() < last })
		c.isolate(l, false)
		c.converge()
		synctest.Wait()
		if wiped != 1 {
			t.Errorf("%d wipes", wiped)
		}
		c.stopAll()
	})
}

// No checkpoint is removed while the log start moves, so the new first segment keeps its checkpoint.
func TestLogStartHoldsTheCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes = 1000
		disk := c.disks()[c.members[0]]
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 30)
		synctest.Wait()
		moves := 0
		disk.SetHook(func(_ crashfs.Op, name string) error {
			if strings.Contains(name, "state") && l.p.log.StartOffset() > 0 && moves == 0 {
				if moves++; isFree(&l.p.checkpoints.filesMu) {
					t.Error("a checkpoint may go while the log start moves")
				}
			}
			return nil
		})
		if _, err := l.p.DeleteRecords(t.Context(), 20); err != nil {
			t.Fatal(err)
		}
		c.until("segments to go", func() bool { return l.p.Group().FirstIndex() > 1 })
		synctest.Wait()
		if moves == 0 {
			t.Error("the move was not seen")
		}
		c.stopAll()
	})
}

// The log start does not move while compaction removes the checkpoints that depend on purged records.
func TestCompactionHoldsTheCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes, c.machine = 1000, true
		disk := c.disks()[c.members[0]]
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 30)
		synctest.Wait()
		removed := 0
		disk.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpRemove && strings.HasSuffix(name, checkpointSuffix) {
				if removed++; isFree(&l.p.checkpoints.filesMu) {
					t.Error("the log start may move to a segment whose checkpoint goes")
				}
			}
			return nil
		})
		testkit.Must(t, l.p.compactor.dropCheckpoints(&compactionPass{log: l.p.log, purging: true, upTo: l.p.Group().LastIndex()}))
		if removed == 0 {
			t.Error("no checkpoint went")
		}
		c.stopAll()
	})
}

// A failed move of the log start may not be on disk. After a restart the log may begin at its old start, so that
// checkpoint must be kept.
func TestFailedMoveKeepsTheCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes = 1000
		disk := c.disks()[c.members[0]]
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 30)
		if _, err := l.p.DeleteRecords(t.Context(), 10); err != nil {
			t.Fatal(err)
		}
		c.until("segments to go", func() bool { return l.p.Group().FirstIndex() > 1 })
		synctest.Wait()
		first := l.p.Group().FirstIndex()
		removed := ""
		disk.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpRemove && strings.HasSuffix(name, checkpointSuffix) {
				removed = name
			}
			if op == crashfs.OpSyncDir && l.p.Group().FirstIndex() > first {
				return syscall.EIO
			}
			return nil
		})
		_, _ = l.p.DeleteRecords(t.Context(), 25)
		c.until("the replica to stop", func() bool { return l.p.Err() != nil })
		if err := l.p.Err(); !errors.Is(err, segment.ErrFailed) {
			t.Fatal(err)
		}
		synctest.Wait()
		l.p.checkpoints.filesMu.Lock()
		l.p.checkpoints.prune()
		l.p.checkpoints.filesMu.Unlock()
		if removed != "" {
			t.Errorf("%s has gone", removed)
		}
		if _, _, err := readCheckpoint(disk, l.dir, first-1, checkpointSuffix); err != nil {
			t.Error(fmt.Errorf("the log may begin at entry %d again: %w", first, err))
		}
		l.dead = true
		c.stopAll()
	})
}
