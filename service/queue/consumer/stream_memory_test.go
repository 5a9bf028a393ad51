package consumer_test

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

const poolBytes = 8 << 20

// smallPool limits the gateway's pool for deliveries, and lets something else hold a part of it.
func (s *streamFixture) smallPool(others int64) *memory.Pool {
	pool := &s.gateway.Memory.Deliveries
	pool.SetCeiling(poolBytes)
	pool.Add(others)
	return pool
}

func TestStuckStreamConsumerDropsItsBufferOnlyWhileMemoryIsShort(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, 1)
		pool := s.smallPool(0)
		c := s.subscribe(Consume{Prefetch: 10})
		s.store(0, 5, 1000)
		time.Sleep(time.Second)
		if pool.Used() < 5000 {
			t.Errorf("with ample memory, %d bytes stay buffered, want all five messages", pool.Used())
		}

		pool.Add(poolBytes / 2)
		time.Sleep(time.Second)
		if buffered := pool.Used() - poolBytes/2; buffered != 0 {
			t.Errorf("in a crowded pool, %d bytes stay buffered, want none", buffered)
		}
		c.read(5)
	})
}

func TestStreamConsumerThatCannotDeliverDoesNotRead(t *testing.T) {
	for name, stall := range map[string]func(*streamClient){
		"no call of Take": func(*streamClient) {},
		"full prefetch": func(c *streamClient) {
			for range 5 {
				c.take(10)
				time.Sleep(50 * time.Millisecond)
			}
		},
	} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			s := newRemoteStream(t, 3)
			s.smallPool(poolBytes / 2)
			c := s.subscribe(Consume{Prefetch: 1})

			// The first rounds may fill the buffer and the prefetch.
			var before int64
			for round := range 10 {
				if round == 3 {
					before = s.bytesRead()
				}
				for partition := range 3 {
					s.store(partition, 2, 1000)
				}
				time.Sleep(time.Second)
				stall(c)
			}
			if read := s.bytesRead() - before; read != 0 {
				t.Errorf("the leader read %d more bytes for a stalled consumer, want none", read)
			}
		})
	}
}

func TestStreamClientThatRarelyAsksGetsItsMessages(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, 1)
		s.smallPool(poolBytes / 2)
		s.store(0, 3, 1000)
		c, taken := s.subscribe(Consume{Prefetch: 10}), 0
		for range 20 {
			time.Sleep(time.Second)
			taken += len(c.take(1))
		}
		if taken != 3 {
			t.Errorf("a call of Take each second returned %d messages in 20 s, want all 3", taken)
		}
	})
}

func TestStuckStreamConsumersDoNotStopOneThatReads(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, 1)
		pool := s.smallPool(0)
		for range 1000 {
			s.subscribe(Consume{Prefetch: 10})
		}
		reader := s.subscribe(Consume{Prefetch: 10})
		time.Sleep(time.Second)

		for range 5 {
			s.store(0, 1, 900_000)
			wantPrompt(t, "a delivery beside stuck consumers", func() { reader.read(1) })
		}
		time.Sleep(time.Second)
		if pool.Crowded() {
			t.Errorf("stuck consumers hold %d of %d bytes, want less than half", pool.Used(), pool.Limit())
		}
	})
}

func TestShortStreamMessagesPassAFullPool(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, 1)
		s.smallPool(poolBytes)
		s.store(0, 500, 1000)
		s.subscribe(Consume{Prefetch: 100}).read(500)
	})
}

func TestLargeMessageForManyStreamConsumersStaysWithinThePool(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const size = 900_000
		s := newRemoteStream(t, 1)
		pool := s.smallPool(0)
		var readers sync.WaitGroup
		for range 300 {
			c := s.subscribe(Consume{Prefetch: 10})
			readers.Go(func() {
				<-c.wake
				if used := pool.Used(); used > poolBytes+size {
					t.Errorf("%d bytes are buffered, want at most one message above %d", used, poolBytes)
				}
				c.read(1)
			})
		}
		s.store(0, 1, size)
		readers.Wait()
		if pool.Used() != 0 {
			t.Errorf("after all deliveries, %d bytes are counted, want none", pool.Used())
		}
	})
}

// Clients pause at random while the pool fills and empties, so that buffers are dropped and refused at every point.
func TestDroppedStreamMessagesArriveOnceAndInOrder(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const partitions, batches, perBatch = 4, 15, 10
		s := newRemoteStream(t, partitions)
		pool := s.smallPool(0)
		isEven := func(m *message.Message) bool {
			_, offset := placeOf(m.Body)
			return offset%2 == 0
		}

		var readers sync.WaitGroup
		for i := range 12 {
			o, step := Consume{Prefetch: 1 + 7*i}, 2
			switch i % 3 {
			case 0:
				step = 1
			case 1:
				o.Arguments = fieldtable.Table{"x-stream-offset": "first", "x-filter-tags": "even"}
			case 2:
				o.Filter = isEven
			}
			c := s.subscribe(o)
			c.step = step
			readers.Go(func() {
				random := rand.New(rand.NewPCG(uint64(i), 0))
				for left := partitions * batches * perBatch / step; left > 0 && !t.Failed(); {
					n := min(1+random.IntN(20), left)
					c.read(n)
					left -= n
					time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond)
				}
			})
		}

		random := rand.New(rand.NewPCG(0, 1))
		for i := range partitions * batches {
			others := []int64{0, poolBytes / 2, poolBytes - 100_000, poolBytes}[random.IntN(4)]
			pool.Add(others)
			s.store(i%partitions, perBatch, []int{10, 3000, 40_000}[random.IntN(3)])
			time.Sleep(400 * time.Millisecond)
			pool.Release(others)
		}
		readers.Wait()
		time.Sleep(2 * time.Second)
		if pool.Used() != 0 {
			t.Errorf("after all deliveries, %d bytes are counted, want none", pool.Used())
		}
	})
}

func TestDrainOfAStreamIncludesDroppedMessages(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, 2)
		pool := s.smallPool(0)
		s.store(0, 3, 1000)
		s.store(1, 3, 1000)
		link, err := s.gateway.OpenLink(t.Context(), Consume{
			VHost: "/", Queue: "events", Arguments: fieldtable.Table{"x-stream-offset": "first"}, Wake: func() {},
		})
		testkit.Must(t, err)
		defer link.Close()
		time.Sleep(time.Second)
		pool.Add(poolBytes / 2)
		link.Grant(100, true)
		time.Sleep(time.Second)

		c, taken := &streamClient{Consumer: link, tb: t, step: 1, next: map[int]int{}}, 0
		for began := time.Now(); !link.Drained() && time.Since(began) < Hangs; time.Sleep(10 * time.Millisecond) {
			taken += len(c.take(1))
		}
		if taken != 6 || !link.Drained() {
			t.Errorf("a drain returned %d messages and is complete: %v; want 6 and true", taken, link.Drained())
		}
	})
}

func TestClosedStreamConsumersHoldNoMemory(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, 2)
		pool := s.smallPool(0)
		s.store(0, 1, 900_000)
		s.store(1, 1, 900_000)

		// The consumers close while they buffer, wait for memory, and read with a reservation.
		var readers sync.WaitGroup
		for i := range 100 {
			c := s.subscribe(Consume{Prefetch: 10})
			readers.Go(func() {
				<-c.wake
				c.take(i % 2)
				time.Sleep(time.Duration(i) * 100 * time.Microsecond)
				c.Close()
			})
		}
		readers.Wait()
		time.Sleep(time.Second)
		if pool.Used() != 0 {
			t.Errorf("after all consumers closed, %d bytes are counted, want none", pool.Used())
		}
	})
}
