package partition

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// wantRetryDetected repeats the first batch of a producer, which is at the offset of the producer's ID.
func wantRetryDetected(t *testing.T, p *Partition, id int64) {
	t.Helper()
	if r := p.Append(batch(1, id, 0, 0, "a"), -1, time.Second).Result(); r.Err != nil || r.BaseOffset != id {
		t.Fatalf("the retry of producer %d got offset %d and %v, want offset %[1]d", id, r.BaseOffset, r.Err)
	}
}

func TestProducerThatMayRetryIsNeverEvicted(t *testing.T) {
	var short atomic.Bool
	for name, x := range map[string]struct {
		maxProducers int
		accepted     int64
	}{"too many": {10, 20}, "short memory": {2000, 20}} {
		synctest.Test(t, func(t *testing.T) {
			short.Store(name == "short memory")
			c := newTestCluster(t, 1)
			c.mod = func(o *Options) {
				o.MaxProducers = x.maxProducers
				o.CheckRoom = func(memory.Pressure) error {
					if short.Load() {
						return memory.ErrShort
					}
					return nil
				}
			}
			c.startAll()
			l := c.leader()
			for id := range x.accepted {
				c.append(l, batch(1, id, 0, 0, "a"))
			}

			time.Sleep(retryWindow - time.Minute)
			next := batch(1, x.accepted, 0, 0, "a")
			if err := l.p.Append(next, -1, time.Second).Result().Err; !errors.Is(err, ErrNoRoom) || !NotStored(err) {
				t.Errorf("%s: one more producer got %v, want ErrNoRoom", name, err)
			}
			for id := range x.accepted {
				wantRetryDetected(t, l.p, id)
			}

			time.Sleep(2 * time.Minute)
			testkit.Must(t, l.p.Append(next, -1, time.Second).Result().Err)
			c.stopAll()
		})
	}
}

func TestPackedProducersKeepTheirState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const producers = 10 * packEvery
		c := newTestCluster(t, 3)
		c.startAll()
		l := c.leader()
		for id := range int64(producers) {
			c.append(l, batch(1, id, 0, 0, "a"))
		}
		c.converge()
		for _, m := range c.members {
			if got := m.p.ProducerBytes() / producers; got > 100 {
				t.Errorf("a producer with one batch takes %d bytes on %s, want at most 100", got, m.r)
			}
		}

		// The leader unpacks some, which the followers do not.
		for id := int64(0); id < producers; id += 7 {
			wantRetryDetected(t, l.p, id)
		}
		c.sameState()

		// The next leader knows them all.
		l = c.others(l)[0]
		c.elect(l)
		for id := range int64(producers) {
			wantRetryDetected(t, l.p, id)
		}
		c.append(l, batch(1, 3, 0, 1, "b"))
		c.converge()
		c.sameState()
		c.stopAll()
	})
}
