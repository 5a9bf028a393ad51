package consumer_test

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// followedStream stores a backlog in a stream that the second of three brokers leads. The first is the gateway.
func followedStream(t *testing.T) (*streamFixture, []*Broker, *partition.Partition) {
	brokers := Cluster(t, 3)
	gateway, leader := brokers[0], brokers[1]
	s := newStream(t, leader.Service, gateway.Service, "events", 1, gateway.ID, brokers[2].ID)
	MoveLeader(t, brokers, s.key(0), leader)
	for range distantMessages / 50 {
		s.store(0, 50, distantMessageBytes)
	}

	follower, _ := gateway.Node.Partition(s.topic.ID, 0)
	testkit.Until(t, "the follower has the backlog", func() bool { return follower.HighWatermark() == distantMessages })
	return s, brokers, follower
}

func TestStreamIsReadFromTheGatewaysFollower(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s, brokers, _ := followedStream(t)
		moveAway(t, brokers[0], brokers[1], brokers)

		// The leader is asked only where the stream begins.
		began := time.Now()
		c := s.subscribe(Consume{Prefetch: 100})
		c.read(distantMessages)
		if trips := time.Since(began) / distantRoundTrip; trips > 1 || s.bytesRead() > 2*rpc.MinAnswerBytes {
			t.Errorf("reading took %d round trips and %d bytes of the leader, want one answer", trips, s.bytesRead())
		}
		got := s.countedOut(s.gateway) + s.countedOut(s.leader)
		if want := int64(distantMessages * distantMessageBytes); got < want {
			t.Errorf("the brokers have counted %d delivered bytes, want at least %d", got, want)
		}

		// A new message arrives before the follower knows that it is committed.
		s.store(0, 1, 8)
		c.read(1)
		c.Close()

		even := s.subscribe(Consume{Prefetch: 100, Arguments: fieldtable.Table{
			"x-stream-offset": int64(0), "x-filter-sql": "TAGS = 'even'",
		}})
		even.step = 2
		even.read(distantMessages/2 + 1)
		even.Close()
		AwaitFreePools(t, brokers)
	})
}

func TestFollowerLeavesWhatItLacksToTheLeader(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s, _, follower := followedStream(t)

		// An aborted transaction and its marker follow the backlog, and then one more message.
		leader, _ := s.leader.Node.Partition(s.topic.ID, 0)
		b := record.Builder{Transactional: true, HasProducer: true, ProducerID: 7}
		b.Add(time.Now().UnixMilli(), nil, make([]byte, 8))
		testkit.Must(t, leader.AppendTxn(b.Build(), -1, leader.BeginTxnVerification(7, 0), Hangs).Result().Err)
		testkit.Must(t, leader.AppendMarker(t.Context(), partition.Marker{ProducerID: 7}, Hangs).Result().Err)
		const last = distantMessages + 2
		s.stored[0] = last
		s.store(0, 1, 8)
		testkit.Until(t, "the follower has all", func() bool { return follower.LastStableOffset() > last })

		for offset, want := range map[int64]bool{-1: false, 0: true, last - 2: false, last: true, last + 1: false} {
			if _, got := s.gateway.ReadOwnReplica(t.Context(), s.key(0), offset, nil); got != want {
				t.Errorf("the follower answers for offset %d: %v, want %v", offset, got, want)
			}
		}
		c := s.subscribe(Consume{Prefetch: 100})
		c.read(distantMessages)
		c.next[0] = last
		c.read(1)
	})
}

// The follower misses new records and a deletion.
func TestCutOffFollowerNeitherStallsNorMisleadsAReader(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s, brokers, follower := followedStream(t)
		network, gateway := testbed.Network(t), brokers[0]
		for _, other := range brokers[1:] {
			network.Cut(other.IP, gateway.IP)
			network.Cut(gateway.IP, other.IP)
		}
		s.store(0, 10, 8)
		leader, _ := s.leader.Node.Partition(s.topic.ID, 0)
		_, err := leader.DeleteRecords(t.Context(), 1000)
		testkit.Must(t, err)

		testkit.Until(t, "the follower serves no reader", func() bool {
			_, served := gateway.ReadOwnReplica(t.Context(), s.key(0), 0, nil)
			return !served
		})
		if start := follower.LogStart(); start != 0 {
			t.Fatalf("the follower's log starts at %d, want it to have missed the deletion", start)
		}
		c := s.subscribe(Consume{Prefetch: 100, Arguments: fieldtable.Table{"x-stream-offset": int64(0)}})
		c.next[0] = 1000

		for _, other := range brokers[1:] {
			network.Heal(other.IP, gateway.IP)
			network.Heal(gateway.IP, other.IP)
		}
		c.read(distantMessages + 10 - 1000)
	})
}
