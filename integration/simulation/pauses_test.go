//go:build linux

package simulation

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// These tests check that no write waits for one of Raft's timers while a majority works (docs/design/liveness.md). The
// limits are in simulated time, and the shortest of those timers takes 2 s.
const (
	resetPause  = 500 * time.Millisecond
	returnPause = 1500 * time.Millisecond // allows for a cold start and a split vote
)

// expectWrites makes one write of each kind, all at once: to partitions, to the queues of the fanout exchange, and to
// the metadata. Nothing follows them that would make Raft send again.
func (w *ward) expectWrites(limit time.Duration, when string, topics ...*meta.Topic) {
	began := time.Now()
	var wg sync.WaitGroup
	timed := func(what string, write func() error) {
		wg.Go(func() {
			if err := w.wait(time.Minute, write); err != nil {
				w.t.Errorf("%s, %s: %v", when, what, err)
			}
			w.atMost(limit, when+", "+what, time.Since(began))
		})
	}
	for _, b := range w.up() {
		timed(fmt.Sprint("a publish at broker ", b.ID), func() error { return w.publish(b) })
	}
	timed("a change of the metadata", func() error { return nodeOf(w.asked).Admin.Drain(w.t.Context(), w.asked.ID, false) })
	for i, got := range w.write(time.Minute, topics...) {
		w.atMost(limit, when+", topic "+topics[i].Name, got.took)
	}
	wg.Wait()
}

// keepWriting writes to the topic awake for a while, so that it does not sleep.
func (w *ward) keepWriting(length, every time.Duration) {
	for began := time.Now(); time.Since(began) < length; time.Sleep(every) {
		w.write(time.Minute, w.awake)
	}
}

func TestWritesContinueAfterAReset(t *testing.T) {
	for _, running := range []int{2, 3} {
		inWard(t, fmt.Sprint(running, " brokers run"), 3, func(w *ward) {
			w.subscribe(w.asked, "q", false)
			if running == 2 {
				w.must(w.Brokers[2].Stop())
			}
			w.must(w.publish(w.asked))
			// The reset hits idle connections, then requests, and then responses.
			for after := -time.Millisecond / 2; after < 4*time.Millisecond; after += time.Millisecond {
				w.keepWriting(3*time.Second, time.Second)
				time.AfterFunc(time.Millisecond+after, func() {
					w.net.Reset(w.Brokers[0].ip(), w.Brokers[1].ip())
					w.net.Reset(w.Brokers[0].ip(), w.Brokers[2].ip())
				})
				time.Sleep(time.Millisecond)
				w.expectWrites(resetPause, fmt.Sprint("reset after ", after), w.awake)
			}
		})
	}
}

func TestWritesResumeWhenAMajorityReturns(t *testing.T) {
	for _, c := range []struct{ killed, started int }{{3, 3}, {3, 2}, {2, 1}} {
		for _, outage := range []time.Duration{time.Second, 25 * time.Second} {
			inWard(t, fmt.Sprintf("%d of %d after %v", c.started, c.killed, outage), 3, func(w *ward) {
				w.subscribe(w.asked, "q", false)
				for first := range 3 {
					w.must(w.publish(w.asked))
					w.keepWriting(2*time.Second, time.Second)
					broker := func(i int) *Broker { return w.Brokers[(first+i)%3] }
					for i := range c.killed {
						w.must(broker(i).Kill(false))
					}
					time.Sleep(outage)
					for i := range c.started {
						w.must(broker(i).Start())
					}
					w.asked = broker(0)
					w.expectWrites(returnPause, fmt.Sprint("from broker ", w.asked.ID), w.awake, w.asleep)
					for i := c.started; i < c.killed; i++ {
						w.must(broker(i).Start())
					}
					w.expectRecovery()
				}
			})
		}
	}
}

// A broker is killed when the previous one has only just returned, so each write needs a replica that lags.
func TestWritesContinueWithABrokerThatHasJustReturned(t *testing.T) {
	for _, c := range []struct {
		name               string
		outage, writeEvery time.Duration
	}{
		{"short outage", time.Second, 100 * time.Millisecond},
		{"more entries than one request holds", 4 * time.Second, 8 * time.Millisecond},
		{"too many entries for a pipeline", 4 * time.Second, 2 * time.Millisecond},
		{"longest backoff of Raft", 194 * time.Second, 2 * time.Second}, // just after 12 times ConnectWait and pauses
	} {
		inWard(t, c.name, 3, func(w *ward) {
			w.subscribe(w.asked, "q", false)
			w.must(w.Brokers[0].Kill(false))
			for i, gap := range []time.Duration{0, 20 * time.Millisecond, 300 * time.Millisecond} {
				w.asked = w.Brokers[(i+2)%3]
				w.keepWriting(c.outage, c.writeEvery)
				w.must(w.Brokers[i].Start())
				time.Sleep(gap)
				w.must(w.Brokers[(i+1)%3].Kill(false))
				w.expectWrites(returnPause, fmt.Sprint("kill after ", gap), w.awake, w.asleep)
			}
		})
	}
}
