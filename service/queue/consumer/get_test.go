package consumer_test

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// The acknowledgement of the last get of a polling loop is committed although no get follows it.
func TestLastAcknowledgementOfAPollingLoopIsCommitted(t *testing.T) {
	testbed.Simulate(t, testLastAcknowledgementOfAPollingLoopIsCommitted)
}

func testLastAcknowledgementOfAPollingLoopIsCommitted(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	LedQueue(t, s, "work")
	PublishNumbered(t, s, "work", 1, 20, "")
	for range 20 {
		d, c, _, err := s.Get(t.Context(), "/", "work", "")
		testkit.Must(t, err)
		c.Settle(queue.Acked, d.Number)
	}
	AwaitDrained(t, s, "work")
}

// getUpTo returns the messages of one get, and checks the count of those that remain after each part.
func getUpTo(t *testing.T, s *queue.Service, most int, ready int64) (list []queue.Delivery) {
	t.Helper()
	testkit.Must(t, s.GetUpTo(t.Context(), "/", "work", "", most, func(got queue.Got) error {
		list = append(list, got.List...)
		if want := ready - int64(len(list)); ready > 0 && got.Ready != want {
			t.Errorf("%d messages are said to remain, want %d", got.Ready, want)
		}
		for _, d := range got.List {
			got.From.Settle(queue.Acked, d.Number)
		}
		return nil
	}))
	return list
}

func TestOneGetTakesManyMessagesButNoMoreThanAsked(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers, _ := distantBacklog(t) // The messages exceed a consumer's window.
		s, next := brokers[0].Service, 0

		// Only the answer to the first get shows that the leader is not an older broker.
		for _, step := range [][2]int{{5, 1}, {5, 5}, {5000, 1000}, {1000, 994}, {1000, 0}} {
			list := getUpTo(t, s, step[0], int64(distantMessages-next))
			if len(list) != step[1] {
				t.Fatalf("a get of up to %d messages took %d, want %d", step[0], len(list), step[1])
			}
			for _, d := range list {
				if _, number := placeOf(d.Message.Body); number != next || d.Count != 1 {
					t.Fatalf("got delivery %d of message %d, want the first of %d", d.Count, number, next)
				}
				next++
			}
		}
		AwaitDrained(t, brokers[1].Service, "work")
		AwaitFreePools(t, brokers)
	})
}

func TestGetOfManyMessagesSkipsExpiredOnes(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		LedQueue(t, s, "work")
		for i, expiration := range []string{"", "", "10", "", "10"} {
			PublishNumbered(t, s, "work", i, i, expiration)
		}
		time.Sleep(time.Second)
		GetOne(t, s, "work", queue.Acked)

		bodies := ""
		for _, d := range getUpTo(t, s, 10, 0) {
			bodies += string(d.Message.Body)
		}
		WantText(t, bodies, "13")
		AwaitDrained(t, s, "work")
	})
}

func TestFailedGetRequeuesOnlyWhatItHasNotPassedOn(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		LedQueue(t, s, "work")
		PublishNumbered(t, s, "work", 0, 1000, "")
		GetOne(t, s, "work", queue.Acked)

		var first queue.Got
		err := s.GetUpTo(t.Context(), "/", "work", "", 1000, func(got queue.Got) error {
			first = got
			return io.ErrClosedPipe
		})
		if !errors.Is(err, io.ErrClosedPipe) {
			t.Fatalf("the get returned %v, want the error of its function", err)
		}

		for _, d := range first.List {
			first.From.Settle(queue.Acked, d.Number)
		}
		AwaitReady(t, s, "work", int64(1000-len(first.List)))
		for _, d := range getUpTo(t, s, 1000, 0) {
			if d.Failed != 0 {
				t.Fatalf("message %s has failed %d times, want 0", d.Message.Body, d.Failed)
			}
		}
		AwaitDrained(t, s, "work")
	})
}

// The gateway is far from the other brokers, so a commit takes a round trip only if the gateway leads.
func TestGetTakesNoSpareRoundTrip(t *testing.T) {
	for name, c := range map[string]struct {
		leader int
		trips  [3]int // for each of three messages
	}{
		"at the leader":     {0, [3]int{1, 1, 1}},
		"at another broker": {1, [3]int{2, 1, 1}},
	} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			brokers := Cluster(t, 3)
			gateway := brokers[0]
			key := NewQueue(t, gateway, "work")
			PublishAll(t, gateway, key, []byte("first"))
			MoveLeader(t, brokers, key, brokers[c.leader])

			// The first get opens the session, whose last answer then reports an empty queue.
			getUpTo(t, gateway.Service, 1, 1)
			time.Sleep(rpc.PollTime / 10)
			PublishAll(t, gateway, key, []byte("a"), []byte("b"), []byte("c"))
			Separate(t, gateway, brokers, distantRoundTrip)

			var trips [3]int
			for i := range trips {
				time.Sleep(rpc.PollTime * 2 / 5) // The acknowledgement is committed, and the long poll still waits.
				began := time.Now()
				getUpTo(t, gateway.Service, 1, int64(3-i))
				trips[i] = int(time.Since(began) / distantRoundTrip)
			}
			if trips != c.trips {
				t.Errorf("the gets took %v round trips, want %v", trips, c.trips)
			}
		})
	}
}
