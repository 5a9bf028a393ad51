package partition

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// watchingReader reads a replica only when its watcher requires it.
type watchingReader struct {
	*Watcher
	watch *Watch
	quiet bool
	seen  [4]int64 // see check
}

func newWatchingReader(p *Partition) *watchingReader {
	w := NewWatcher()
	return &watchingReader{Watcher: w, watch: w.Watch(p, nil)}
}

// check fails the test if the reader may skip the replica although it has changed.
func (r *watchingReader) check(t *testing.T) {
	t.Helper()
	synctest.Wait()
	r.Take(func(any) { r.quiet = false })
	p := r.watch.Partition()
	epoch, err := p.CheckEpoch(-1)
	now := [4]int64{int64(epoch), p.HighWatermark(), p.LastStableOffset(), p.LogStart()}
	if r.Expired() || !r.quiet {
		r.seen, r.quiet = now, err == nil && r.watch.Steady()
	}
	if now != r.seen {
		t.Errorf("the epoch and offsets changed unnoticed from %v to %v", r.seen, now)
	}
}

func TestWatcherMissesNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		var readers []*watchingReader
		for _, m := range c.members {
			readers = append(readers, newWatchingReader(m.p))
		}
		check := func() {
			for _, r := range readers {
				r.check(t)
			}
		}
		rng := rand.New(rand.NewPCG(1, 1))
		for range 60 {
			l := c.leader()
			check()
			switch rng.IntN(5) {
			case 0:
				c.elect(c.members[rng.IntN(3)])
			case 1:
				if _, err := l.p.DeleteRecords(t.Context(), l.p.HighWatermark()); err != nil {
					t.Error(err)
				}
			case 2: // a write stalls
				l.p.store.storing.Begin()
				for range 10 {
					time.Sleep(l.p.o.Timing.Heartbeat / 7)
					check()
				}
				l.p.store.storing.End()
			default:
				c.append(l, batch(1, -1, 0, 0, "a"))
			}
			check()
		}
		c.stopAll()
		check()
	})
}

func TestWatcherExpiresWhileTheDiskHangs(t *testing.T) {
	p := newPartition(Options{DiskHung: new(atomic.Bool), Timing: Timing{Heartbeat: time.Hour}})
	r := newWatchingReader(p)
	if !r.watch.Steady() || r.Expired() {
		t.Error("a healthy replica must be read again")
	}
	p.o.DiskHung.Store(true)
	if !r.Expired() {
		t.Error("the hung disk is not noticed")
	}
}
