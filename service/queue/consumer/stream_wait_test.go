package consumer_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// crowd is more than the 1,024 calls that a broker serves at a time.
const crowd = 1100

// wantFreeCalls checks for two periods of a long poll that the leader accepts another call of the gateway.
func (s *streamFixture) wantFreeCalls() {
	s.tb.Helper()
	for range 20 {
		time.Sleep(rpc.PollTime / 10)
		request := rpc.Request(s.key(0), rpc.OnlyLength, 0)
		if _, err := s.gateway.RPC.Ask(s.tb.Context(), clusterwire.KindStream, request, rpc.Once); err != nil {
			s.tb.Fatalf("a call beside the waiting consumers failed with %q, want an answer", err)
		}
	}
}

// wantPrompt checks in simulated time that a step has not waited for the end of a poll or of a watch.
func wantPrompt(t *testing.T, what string, step func()) {
	t.Helper()
	began := time.Now()
	step()
	if took := time.Since(began); took >= rpc.PollTime/2 {
		t.Errorf("%s took %v, want less than %v", what, took, rpc.PollTime/2)
	}
}

func TestWaitingStreamConsumersShareOneRead(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const size = 10_000
		s := newRemoteStream(t, 1)
		var clients []*streamClient
		for range crowd {
			clients = append(clients, s.subscribe(Consume{Prefetch: 10, Arguments: fieldtable.Table{}}))
		}
		s.wantFreeCalls()

		s.store(0, 1, size)
		for _, c := range clients {
			c.read(1)
		}
		if read := s.bytesRead(); read >= 2*size {
			t.Errorf("the leader read %d bytes for a message of %d, want one copy", read, size)
		}
		testkit.Until(t, "the traffic of the stream includes every consumer's copy", func() bool {
			return s.countedOut(s.leader)+s.countedOut(s.gateway) >= crowd*size
		})
	})
}

func TestWaitingStreamConsumersWithDifferentFiltersLeaveCallsFree(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, 1)
		var clients []*streamClient
		for i := range crowd {
			arguments := fieldtable.Table{"x-filter-tags": fmt.Sprint("even || other", i)}
			clients = append(clients, s.subscribe(Consume{Prefetch: 10, Arguments: arguments}))
		}
		s.wantFreeCalls()

		s.store(0, 2, 0)
		wantPrompt(t, "delivering one message to all consumers", func() {
			for _, c := range clients {
				c.read(1)
			}
		})
	})
}

func TestIdlePartitionsLeaveCallsFree(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, crowd)
		c := s.subscribe(Consume{Prefetch: 10, Arguments: fieldtable.Table{}})
		s.wantFreeCalls()

		// The steps together outlast a watch, so some of them follow its renewal.
		for partition := 0; partition < crowd; partition += 100 {
			time.Sleep(2 * time.Second)
			s.store(partition, 1, 0)
			wantPrompt(t, fmt.Sprint("a delivery from partition ", partition), func() { c.read(1) })
		}
	})
}

// A wake-up and a second request would take three times as long as the answer to a long poll.
func TestQuietStreamDeliversWithoutAFurtherRoundTrip(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, 1)
		c := s.subscribe(Consume{Prefetch: 10})
		s.store(0, 1, 0)
		c.read(1)
		time.Sleep(rpc.PollTime * 7 / 2)

		began := time.Now()
		request := rpc.Request(s.key(0), rpc.OnlyLength, 0)
		_, err := s.gateway.RPC.Ask(t.Context(), clusterwire.KindStream, request, rpc.Once)
		testkit.Must(t, err)
		roundTrip := time.Since(began)

		s.store(0, 1, 0)
		began = time.Now()
		c.read(1)
		if took := time.Since(began); took > roundTrip {
			t.Errorf("a stored message arrived after %v, want at most a round trip of %v", took, roundTrip)
		}
	})
}

func TestWaitingStreamConsumerFollowsANewLeader(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers := Cluster(t, 3)
		DeclareDurable(t, brokers[0].Service, "events", StreamType)
		key := KeyOf(brokers[0].Service, "events")
		PublishBodies(t, brokers[0].Service, "events", "", "before")
		old, _ := brokers[0].Node.Leader(key.Topic, 0)
		gateway := brokers[old.Node%3].Service

		// With so many different filters, some consumers wait in long polls and the others for a wake-up.
		s := &streamFixture{tb: t, gateway: gateway, topic: gateway.Node.Image().TopicByID(key.Topic)}
		var clients []*streamClient
		for i := range 200 {
			arguments := fieldtable.Table{"x-filter-sql": fmt.Sprintf("missing%d IS NULL", i)}
			clients = append(clients, s.subscribe(Consume{Prefetch: 10, Arguments: arguments}))
		}
		time.Sleep(3 * rpc.PollTime)

		brokers[old.Node-1].Kill()
		PublishBodies(t, gateway, "events", "", "after")
		wantPrompt(t, "delivering a message of the new leader", func() {
			for _, c := range clients {
				WantText(t, string(TakeOne(t, c, c.wake).Message.Body), "after")
			}
		})
	})
}

func TestDeletionCancelsEveryStreamConsumerOnce(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := newRemoteStream(t, 200)
		var mu sync.Mutex
		cancelled := 0
		for range 3 {
			s.subscribe(Consume{Prefetch: 10, Cancelled: func(error) {
				mu.Lock()
				defer mu.Unlock()
				cancelled++
			}})
		}
		time.Sleep(3 * rpc.PollTime)

		Succeeds(t, s.leader.Node.Admin.DeleteTopics(t.Context(), []meta.TopicID{s.topic.ID})...)
		time.Sleep(rpc.PollTime)
		mu.Lock()
		defer mu.Unlock()
		if cancelled != 3 {
			t.Errorf("deleting the stream caused %d cancellations, want one for each of 3 consumers", cancelled)
		}
	})
}

func TestStreamConsumersBeyondTheMemoryBudgetAreRefused(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		b := OneBroker(t, meta.BalsaLevel, Options{Memory: memory.NewBudget(40 << 20)})
		newStream(t, b, b, "events", 100)
		o := Consume{
			VHost: "/", Queue: "events", Prefetch: 1, Arguments: fieldtable.Table{"x-stream-offset": "first"},
			Wake: func() {},
		}

		var consumers []Consumer
		c, err := b.Consume(t.Context(), o)
		for ; err == nil && len(consumers) < 200; c, err = b.Consume(t.Context(), o) {
			consumers = append(consumers, c)
		}
		WantRefusal(t, err, refusal.Full, "no memory for more stream consumers")
		if list := b.Memory.Holdups.List(); len(list) != 1 || list[0].Queue != "events" {
			t.Errorf("after a refusal, the board has %v, want the stream", list)
		}

		consumers[0].Close()
		testkit.Until(t, "a consumer takes the place of a closed one", func() bool {
			_, err := b.Consume(t.Context(), o)
			return err == nil
		})
	})
}

// BenchmarkStreamConsumer measures one consumer whose gateway is not the leader.
func BenchmarkStreamConsumer(b *testing.B) {
	for _, size := range []int{100, 10_000} {
		b.Run(fmt.Sprint("backlog/", size), func(b *testing.B) {
			s := newRemoteStream(b, 1)
			for range 200 {
				s.store(0, 50_000/size, size)
			}
			for b.Loop() {
				c := s.subscribe(Consume{Prefetch: 1000})
				c.read(s.stored[0])
				c.Close()
			}
			b.ReportMetric(float64(b.N*s.stored[0])/b.Elapsed().Seconds(), "messages/s")
		})
	}

	b.Run("latency", func(b *testing.B) {
		s := newRemoteStream(b, 1)
		c := s.subscribe(Consume{Prefetch: 1000})
		for b.Loop() {
			s.store(0, 1, 100)
			c.read(1)
		}
	})
}
