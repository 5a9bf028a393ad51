package producer_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// settle lets the gateway measure its round trips, and the duration of a commit.
func (q *distantQueue) settle() {
	testkit.Until(q.t, "the gateway has measured the distance", func() bool {
		return min(q.gateway.Node.RoundTrip(q.brokers[1].ID), q.gateway.Node.RoundTrip(q.brokers[2].ID)) >= roundTrip
	})
	for range 3 {
		q.publish(4)
		q.awaitOutcomes()
	}
}

// trickle publishes small messages at an interval, and returns the mean time until their outcomes.
func (q *distantQueue) trickle(count int, interval time.Duration) time.Duration {
	const step = time.Millisecond
	var waited time.Duration
	for next, end := time.Now(), q.published+count; q.heard.Count() < end; time.Sleep(step) {
		if q.published < end && !time.Now().Before(next) {
			q.publish(4)
			next = next.Add(interval)
		}
		waited += time.Duration(q.published-q.heard.Count()) * step
	}
	return waited / time.Duration(count)
}

func (q *distantQueue) batches() (count int) {
	p, _ := LeaderOf(q.t, q.brokers, q.key).Node.Partition(q.key.Topic, q.key.Partition)
	for offset, end := int64(0), p.HighWatermark(); offset < end; count++ {
		batch, err := p.ReadBatch(offset, end, nil)
		testkit.Must(q.t, err)
		offset += int64(batch.Count())
	}
	return count
}

// If each message waited for the batch in flight, it would take one and a half commits on average.
func TestSmallMessagesDoNotWaitForTheBatchInFlight(t *testing.T) {
	for name, leader := range map[string]int{"at the gateway": 0, "at another broker": 1} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			q := newDistantQueue(t, nil)
			MoveLeader(t, q.brokers, q.key, q.brokers[leader])
			q.settle()
			alone := q.trickle(1, 0)

			const commits, perCommit = 20, 20
			before := q.batches()
			if busy := q.trickle(commits*perCommit, roundTrip/perCommit); busy > alone*5/4 {
				t.Errorf("a confirm takes %v among others and %v alone, want at most a quarter more", busy, alone)
			}
			if batches := q.batches() - before; batches > commits*6 {
				t.Errorf("%d batches were stored in the time of %d commits, want five in each", batches, commits)
			}
			q.check(nil)
		})
	}
}

// The invariants are those of TestRuleQ7BatchesAheadUnderFaults, for batches that are closed before they are full.
func TestRuleQ7SmallBatchesAheadUnderFaults(t *testing.T) {
	for seed := range uint64(4) {
		testbed.SimulateCase(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			q := newDistantQueue(t, nil)
			q.settle()
			random := rand.New(rand.NewPCG(seed, 1))
			for range 6 {
				var publisher sync.WaitGroup
				publisher.Go(func() {
					for range 40 {
						q.publish(4)
						time.Sleep(roundTrip / 8)
					}
				})
				time.Sleep(time.Duration(random.Int64N(int64(3 * roundTrip))))
				q.disturb(random)
				publisher.Wait()
				time.Sleep(2 * time.Second) // After a failure, nothing is sent ahead for a while.
			}
			q.check(nil)
		})
	}
}
