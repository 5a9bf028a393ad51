package consumer_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// numbered returns bodies that begin with their numbers.
func numbered(count int, size func() int) (bodies [][]byte) {
	for i := range count {
		bodies = append(bodies, append(fmt.Appendf(nil, "%d:", i), make([]byte, size())...))
	}
	return bodies
}

func wantFirstDelivery(t *testing.T, d Delivery, body []byte) {
	t.Helper()
	if !bytes.Equal(d.Message.Body, body) || d.Count != 1 {
		t.Fatalf("got %.8q with the delivery count %d, want the first delivery of %.8q", d.Message.Body, d.Count, body)
	}
}

func TestConsumersThatTakeNothingLeaveTheMemoryToOthers(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers := Cluster(t, 3)
		gateway := brokers[0]
		gateway.Memory.Deliveries.SetCeiling(1 << 20)

		// Together, their first messages are three times the pool.
		bodies := numbered(3, func() int { return 300_000 })
		paused := map[Consumer]<-chan struct{}{}
		for i := range 10 {
			key := NewQueue(t, gateway, fmt.Sprint("paused", i))
			c, wake := Subscribe(t, gateway, key, 10)
			PublishAll(t, gateway, key, bodies...)
			paused[c] = wake
		}
		time.Sleep(5 * time.Second)

		other := NewQueue(t, gateway, "other")
		PublishAll(t, gateway, other, bodies[0])
		c, wake := Subscribe(t, gateway, other, 1)
		wantFirstDelivery(t, TakeOne(t, c, wake), bodies[0])

		for c, wake := range paused {
			for _, body := range bodies {
				wantFirstDelivery(t, TakeOne(t, c, wake), body)
			}
		}
		if n := gateway.Buffered(); n != 0 {
			t.Errorf("%d bytes are counted after all messages were taken, want none", n)
		}
	})
}

// A consumer pauses at random in a crowded pool, while its queue changes its leader. It must see what an undisturbed
// consumer sees.
func TestFreedMessagesReturnInOrderAndOnce(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testbed.Simulate(t, func(t *testing.T) { pauseAtRandom(t, seed) })
		})
	}
}

func pauseAtRandom(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "test")
	leader := LeaderOf(t, brokers, key)
	gateway := brokers[leader.ID%3]
	pool := &gateway.Memory.Deliveries
	pool.SetCeiling(16 << 20)
	pool.Add(8 << 20)

	bodies := numbered(200, func() int { return []int{0, 100, 5000, 100_000}[rng.IntN(4)] })
	PublishAll(t, gateway, key, bodies...)
	c, wake := Subscribe(t, gateway, key, 1+rng.IntN(50))

	failAt := rng.IntN(len(bodies))
	for i, body := range bodies {
		if i == failAt || rng.IntN(10) == 0 {
			time.Sleep(time.Second)
			if n := gateway.Buffered() - 8<<20; n != 0 {
				t.Fatalf("seed %d: a paused consumer holds %d bytes, want none", seed, n)
			}
		}
		if i == failAt {
			leader.Kill()
		}

		d := TakeOne(t, c, wake)
		wantFirstDelivery(t, d, body)
		c.Settle(Acked, d.Number)
	}
	testkit.Until(t, "all is settled", IsEmpty(t, gateway, key))
}

// Freed messages return in parts. A consumer that gets fewer than it has asked for waits until it is woken.
func TestConsumerIsWokenForTheRestOfItsFreedMessages(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		b := Cluster(t, 1)[0]
		key := NewQueue(t, b, "test")
		bodies := numbered(8, func() int { return 100_000 })
		PublishAll(t, b, key, bodies...)
		c, wake := Subscribe(t, b, key, 100)
		time.Sleep(time.Second)

		// The pool becomes crowded, and has room to read only one message at a time.
		pool := &b.Memory.Deliveries
		pool.Add(pool.Free() - 1)
		time.Sleep(5 * time.Second)

		for taken := 0; taken < len(bodies); {
			select {
			case <-wake:
			case <-time.After(time.Minute):
				t.Fatalf("the consumer was not woken after %d of %d messages", taken, len(bodies))
			}
			for _, d := range c.Take(100) {
				wantFirstDelivery(t, d, bodies[taken])
				taken++
			}
		}
	})
}

func TestClosingAConsumerRequeuesItsFreedMessages(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		b := Cluster(t, 1)[0]
		key := NewQueue(t, b, "test")
		pool := &b.Memory.Deliveries
		pool.Add(pool.Limit() / 2)
		PublishAll(t, b, key, []byte("a"), []byte("b"))

		c, _ := Subscribe(t, b, key, 10)
		time.Sleep(time.Second)
		c.Close()
		if got := fmt.Sprint(GetBodies(t, b.Service, "test", 2)); got != "[a b]" {
			t.Errorf("the next consumer got %s, want [a b]", got)
		}
	})
}
