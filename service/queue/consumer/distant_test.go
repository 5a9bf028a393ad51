package consumer_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// The backlog that a distant consumer reads.
const (
	distantMessages     = 2000
	distantMessageBytes = 8 << 10
	distantRoundTrip    = 40 * time.Millisecond
)

// moveAway separates the gateway from the other brokers, and waits until both sides have measured the distance.
func moveAway(t *testing.T, gateway, leader *Broker, brokers []*Broker) {
	Separate(t, gateway, brokers, distantRoundTrip)
	testkit.Until(t, "the brokers have measured the round trip", func() bool {
		return min(gateway.Node.RoundTrip(leader.ID), leader.Node.RoundTrip(gateway.ID)) >= distantRoundTrip
	})
}

// bytesPerRoundTrip reads the backlog with a new consumer, checks its order, and closes the consumer.
func bytesPerRoundTrip(t *testing.T, subscribe func() *streamClient) int {
	began := time.Now()
	c := subscribe()
	defer c.Close()
	c.read(distantMessages)

	trips := int(time.Since(began) / distantRoundTrip)
	t.Logf("the backlog took %d round trips", trips)
	return distantMessages * distantMessageBytes / trips
}

// distantBacklog fills a queue that the second broker leads, and moves the first broker away.
func distantBacklog(t *testing.T) (brokers []*Broker, key meta.PartitionKey) {
	brokers = Cluster(t, 3)
	gateway, leader := brokers[0], brokers[1]
	key = NewQueue(t, gateway, "work")
	bodies := make([][]byte, distantMessages)
	for i := range bodies {
		bodies[i] = make([]byte, distantMessageBytes)
		binary.BigEndian.PutUint64(bodies[i], uint64(i)) // see placeOf
	}
	PublishAll(t, gateway, key, bodies...)
	MoveLeader(t, brokers, key, leader)
	moveAway(t, gateway, leader, brokers)
	return brokers, key
}

// Faults strike while several polls are in flight. No message is skipped, and none is repeated as a first delivery.
func TestDistantConsumerGetsEveryMessageUnderFaults(t *testing.T) {
	for seed := range uint64(6) {
		testbed.SimulateCase(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			brokers, key := distantBacklog(t)
			random := rand.New(rand.NewPCG(seed, 0))
			c, wake := Subscribe(t, brokers[0], key, 500)
			var faults sync.WaitGroup
			defer faults.Wait()

			for next := uint64(0); next < distantMessages; {
				d := TakeOne(t, c, wake)
				switch number := binary.BigEndian.Uint64(d.Message.Body); {
				case number > next || number < next && d.Count == 1:
					t.Fatalf("delivery %d of message %d arrives where %d is next", d.Count, number, next)
				case number == next:
					if next++; next%150 == 0 {
						faults.Wait()
						faults.Go(drawFault(t, random, brokers, key))
					}
				}
				c.Settle(Acked, d.Number)
			}

			faults.Wait()
			c.Close()
			AwaitFreePools(t, brokers)
		})
	}
}

// drawFault returns a function that disturbs the polls of the first broker, and returns when the fault has ended.
func drawFault(t *testing.T, random *rand.Rand, brokers []*Broker, key meta.PartitionKey) func() {
	network, gateway, other := testbed.Network(t), brokers[0], brokers[1+random.IntN(2)]
	cut := func(from, to *Broker) func() {
		length := time.Duration(random.Int64N(int64(2 * rpc.FreshFor)))
		return func() {
			network.Cut(from.IP, to.IP)
			time.Sleep(length)
			network.Heal(from.IP, to.IP)
		}
	}

	switch random.IntN(4) {
	case 0:
		return func() { network.Reset(gateway.IP, other.IP) }
	case 1:
		return cut(gateway, other)
	case 2:
		return cut(other, gateway)
	default:
		leader := LeaderOf(t, brokers, key)
		return func() { _ = Transfer(t, leader, other, key) } // an earlier fault may make it fail
	}
}

func TestDistantConsumerOfAQueueGetsLargeAnswers(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers, key := distantBacklog(t)
		gateway := brokers[0]

		got := bytesPerRoundTrip(t, func() *streamClient {
			c, wake := Subscribe(t, gateway, key, distantMessages)
			return &streamClient{Consumer: c, tb: t, wake: wake, step: 1, next: map[int]int{}}
		})
		if want := 5 * rpc.MinAnswerBytes; got < want {
			t.Errorf("the consumer got %d bytes in each round trip, want at least %d", got, want)
		}
		AwaitFreePools(t, brokers)
	})
}

// If acknowledgements waited for the answer to earlier ones, a prefetch would take two round trips.
func TestAcksOfADistantConsumerAreSentAhead(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const prefetch = 40
		brokers, key := distantBacklog(t)
		c, wake := Subscribe(t, brokers[0], key, prefetch)
		defer c.Close()

		// The client could work through its prefetch in one round trip.
		began := time.Now()
		for next := range distantMessages {
			d := TakeOne(t, c, wake)
			if _, number := placeOf(d.Message.Body); number != next || d.Count != 1 {
				t.Fatalf("got delivery %d of message %d, want the first of %d", d.Count, number, next)
			}
			time.Sleep(distantRoundTrip / prefetch)
			c.Settle(Acked, d.Number)
		}

		got := distantMessages / int(time.Since(began)/distantRoundTrip)
		t.Logf("the consumer got %d messages in each round trip", got)
		if want := prefetch * 3 / 5; got < want {
			t.Errorf("the consumer got %d messages in each round trip, want at least %d", got, want)
		}
		AwaitDrained(t, brokers[1].Service, "work")
	})
}

// readDistantStream returns the bytes that the consumer of a stream gets in each round trip.
func readDistantStream(t *testing.T) int {
	brokers := Cluster(t, 2)
	leader, gateway := brokers[0], brokers[1]
	s := newStream(t, leader.Service, gateway.Service, "events", 1)
	for range distantMessages / 50 {
		s.store(0, 50, distantMessageBytes)
	}
	moveAway(t, gateway, leader, brokers)

	got := bytesPerRoundTrip(t, func() *streamClient { return s.subscribe(Consume{Prefetch: distantMessages}) })
	AwaitFreePools(t, brokers)
	return got
}

func TestDistantConsumerOfAStreamGetsLargeAnswers(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		if got, want := readDistantStream(t), 10*rpc.MinAnswerBytes; got < want {
			t.Errorf("the consumer got %d bytes in each round trip, want at least %d", got, want)
		}
	})
}

// The gateway has no replica. The client needs as long for an answer as the network does.
func TestNextAnswerOfAStreamTravelsWhileTheClientWorks(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const messages, step, stepTime = 3 * distantMessages, 10, 2 * time.Millisecond
		brokers := Cluster(t, 2)
		s := newStream(t, brokers[0].Service, brokers[1].Service, "events", 1)
		for range messages / 50 {
			s.store(0, 50, distantMessageBytes)
		}
		moveAway(t, brokers[1], brokers[0], brokers)
		c := s.subscribe(Consume{Prefetch: messages})
		c.read(distantMessages) // The answers grow meanwhile.

		began, working := time.Now(), time.Duration(0)
		for range (messages - distantMessages) / step {
			c.read(step)
			time.Sleep(stepTime)
			working += stepTime
		}
		took := time.Since(began)
		t.Logf("the client worked for %v of %v", working, took)
		if took > working*9/8 {
			t.Errorf("the client worked for %v of %v, want eight ninths of the time", working, took)
		}
	})
}
