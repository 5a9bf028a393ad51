package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/consumer"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A broker whose clock was set back before its restart has consumers like before.
func TestClockSetBackBeforeRestart(t *testing.T) {
	testbed.Simulate(t, testClockSetBackBeforeRestart)
}

func testClockSetBackBeforeRestart(t *testing.T) {
	brokers := Cluster(t, 3)
	old, fresh := NewQueue(t, brokers[0], "old"), NewQueue(t, brokers[0], "fresh")
	var b *Broker
	for _, other := range brokers {
		if other != LeaderOf(t, brokers, old) && other != LeaderOf(t, brokers, fresh) {
			b = other
		}
	}
	c, wake := Subscribe(t, b, old, 1)
	PublishAll(t, brokers[0], old, []byte("0"))
	c.Settle(Acked, TakeOne(t, c, wake).Number)
	testkit.Until(t, "the queue is empty", IsEmpty(t, brokers[0], old))
	b.Kill()
	b.Boot(t, 0)
	b.Incarnation.Store(b.Incarnation.Load() - 3_600_000)
	testkit.Until(t, "the broker knows the queues", func() bool {
		img := b.Node.Image()
		return img.TopicByID(old.Topic) != nil && img.TopicByID(fresh.Topic) != nil
	})
	var clients []Consumer
	var wakes []<-chan struct{}
	for _, key := range []meta.PartitionKey{fresh, old} {
		c, wake := Subscribe(t, b, key, 1)
		clients, wakes = append(clients, c), append(wakes, wake)
	}
	for i := range 20 {
		for k, key := range []meta.PartitionKey{fresh, old} {
			PublishAll(t, brokers[0], key, fmt.Appendf(nil, "%d", i))
			d := TakeOne(t, clients[k], wakes[k])
			if string(d.Message.Body) != fmt.Sprint(i) || d.Count != 1 {
				t.Fatalf("message %d of queue %d: %s, delivery %d", i, k, d.Message.Body, d.Count)
			}
			clients[k].Settle(Acked, d.Number)
		}
	}
}

// No broker remembers the earlier process, whose session has the higher number. The message that it held returns all the same.
func TestClockSetBackBeforeRestartOfAll(t *testing.T) {
	testbed.Simulate(t, testClockSetBackBeforeRestartOfAll)
}

func testClockSetBackBeforeRestartOfAll(t *testing.T) {
	b := Cluster(t, 1)[0]
	key := NewQueue(t, b, "q")
	c, wake := Subscribe(t, b, key, 1)
	PublishAll(t, b, key, []byte("held"))
	TakeOne(t, c, wake)
	b.Kill()
	b.SetBack = 3_600_000
	b.Boot(t, 0)
	testkit.Until(t, "the message is ready again", func() bool { r := b.Reports(); return len(r) == 1 && r[0].Ready == 1 })
}

// A consumer of a queue with several partitions holds no more than its prefetch in all, and gets the rest when it settles.
func TestPrefetchOfAllPartitions(t *testing.T) { testbed.Simulate(t, testPrefetchOfAllPartitions) }

func testPrefetchOfAllPartitions(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "wide", fieldtable.Table{"x-partitions": int32(4)})
	const count = 4 * StickyMessages
	PublishBodies(t, s, "wide", "", strings.Split(strings.Repeat("x", count), "")...)
	wake := make(chan struct{}, 1)
	c, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "wide", Prefetch: 2, Wake: func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	testkit.Until(t, "each partition has sent something", func() bool { return consumer.AllPartitionsDelivered(c) })
	for left := count; left > 0; {
		list := c.Take(10)
		if len(list) > 2 {
			t.Fatalf("%d deliveries at once, the prefetch is 2", len(list))
		}
		if len(list) == 2 && len(c.Take(10)) > 0 {
			t.Fatal("a third delivery comes")
		}
		for _, d := range list {
			c.Settle(Acked, d.Number)
			left--
		}
		if len(list) == 0 {
			select {
			case <-wake:
			case <-time.After(Hangs / 3):
				t.Fatalf("%d messages do not come", left)
			}
		}
	}
}

// A client that goes on with what it got in an earlier session gets more when it is done.
func TestNewSessionWithUnacked(t *testing.T) { testbed.Simulate(t, testNewSessionWithUnacked) }

func testNewSessionWithUnacked(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{})
	PublishBodies(t, s, "work", "", "1", "2")
	key := meta.PartitionKey{Topic: s.Node.Image().Queue("/", "work").ID}
	c, wake := Subscribe(t, &Broker{Service: s}, key, 1)
	first := TakeOne(t, c, wake)
	testkit.Until(t, "the message is back", consumer.RestartSession(c))
	if len(c.Take(1)) > 0 {
		t.Fatal("the client has more than its prefetch")
	}
	c.Settle(Acked, first.Number)
	for i, want := range []string{"1", "2"} { // the first acknowledgement was of the session that has ended
		d := TakeOne(t, c, wake)
		if string(d.Message.Body) != want || (d.Count > 1) != (i == 0) {
			t.Fatalf("%s, delivery %d", d.Message.Body, d.Count)
		}
		c.Settle(Acked, d.Number)
	}
}

// What a cancelled consumer was not sent goes back to the queue, also when its window was full.
func TestCancelWithFullWindow(t *testing.T) { testbed.Simulate(t, testCancelWithFullWindow) }

func testCancelWithFullWindow(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{})
	key := meta.PartitionKey{Topic: s.Node.Image().Queue("/", "work").ID}
	c, wake := Subscribe(t, &Broker{Service: s}, key, 10)
	body := strings.Repeat("x", rpc.WindowBytes/3)
	PublishBodies(t, s, "work", "", slices.Repeat([]string{body}, 10)...)
	first := TakeOne(t, c, wake)
	if err := c.Cancel(t.Context()); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "the others are ready", func() bool {
		st, err := s.RPC.Status(t.Context(), key)
		return err == nil && st.Ready == 9 && st.Unacked == 1
	})
	c.Settle(Acked, first.Number)
	testkit.Until(t, "the first is settled", func() bool {
		st, err := s.RPC.Status(t.Context(), key)
		return err == nil && st.Ready == 9 && st.Unacked == 0
	})
}

// Many clients read nothing. Their broker keeps little for them, another client goes on, and they get everything when they read again.
func TestClientsThatReadNothing(t *testing.T) { testbed.Simulate(t, testClientsThatReadNothing) }

func testClientsThatReadNothing(t *testing.T) {
	const (
		clients, prefetch, size = 20, 50, 16 << 10
		limit                   = 1 << 20
		answerBytes             = 64 << 10 // of package leader
	)
	brokers := Cluster(t, 3, Options{})
	busy, other := NewQueue(t, brokers[0], "busy"), NewQueue(t, brokers[0], "other")
	gateway := brokers[LeaderOf(t, brokers, busy).ID%3]
	gateway.Memory.Deliveries.SetCeiling(2 * limit)
	silent, wakes := make([]Consumer, clients), make([]<-chan struct{}, clients)
	for i := range silent {
		silent[i], wakes[i] = Subscribe(t, gateway, busy, prefetch)
	}
	body := bytes.Repeat([]byte("x"), size)
	PublishAll(t, brokers[0], busy, slices.Repeat([][]byte{body}, clients*prefetch)...)
	PublishAll(t, brokers[0], other, slices.Repeat([][]byte{body}, prefetch)...)
	testkit.Until(t, "the silent clients hold all", func() bool {
		st, err := gateway.RPC.Status(t.Context(), busy)
		return err == nil && st.Unacked == clients*prefetch
	})
	c, wake := Subscribe(t, gateway, other, 1)
	for range prefetch {
		d := TakeOne(t, c, wake)
		c.Settle(Acked, d.Number)
	}
	if n, most := gateway.Buffered(), int64(limit+clients*size+3*(answerBytes+size)); n == 0 || n > most {
		t.Errorf("%d bytes wait for clients, and %d may", n, most)
	}
	for i, c := range silent {
		for range prefetch {
			d := TakeOne(t, c, wakes[i])
			c.Settle(Acked, d.Number)
		}
	}
	testkit.Until(t, "all is settled", IsEmpty(t, gateway, busy))
	if n := gateway.Buffered(); n != 0 {
		t.Errorf("%d bytes wait for clients that have read everything", n)
	}
}

func TestOnlyDoneAcknowledges(t *testing.T) { testbed.Simulate(t, testOnlyDoneAcknowledges) }

func testOnlyDoneAcknowledges(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{})
	PublishBodies(t, s, "work", "", "job")
	var unset Outcome
	GetOne(t, s, "work", unset)

	taker, err := s.NewOffsetConsumer(t.Context(), meta.PartitionKey{Topic: s.Node.Image().Queue("/", "work").ID}, "test", func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer taker.Close()
	for i, outcome := range []Outcome{Nacked, Acked} {
		var taken []OffsetDelivery
		testkit.Until(t, "the message is delivered again", func() bool { taken = taker.Take(1); return len(taken) == 1 })
		if want := uint32(i + 2); taken[0].Count != want {
			t.Errorf("delivery count %d, want %d", taken[0].Count, want)
		}
		taker.Settle(outcome, taken[0].Number)
	}
	if err := taker.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	WantEmpty(t, s, "work")
}

// A taker learns offsets, and ends with the leadership. What it held returns without a failure, and what it settles then is not confirmed.
func TestTakerEndsWithTheLeadership(t *testing.T) {
	testbed.Simulate(t, testTakerEndsWithTheLeadership)
}

func testTakerEndsWithTheLeadership(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "mails")
	var heard Confirms
	for i := range uint64(3) {
		brokers[0].Enqueue(key, nil, &message.Message{RoutingKey: "mails"}, &heard, i)
	}
	testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == 3 })
	var taker *OffsetConsumer
	var leader *Broker
	testkit.Until(t, "a taker at the leader", func() bool {
		for _, b := range brokers {
			made, err := b.NewOffsetConsumer(t.Context(), key, "test", func() {})
			if err == nil {
				taker, leader = made, b
				return true
			}
			if !errors.Is(err, partition.ErrNotLeader) {
				t.Fatal(err)
			}
		}
		return false
	})
	taker.Limit(3)
	var taken []OffsetDelivery
	testkit.Until(t, "three messages", func() bool {
		taken = append(taken, taker.Take(2)...)
		return len(taken) == 3
	})
	if !slices.Equal(taken, []OffsetDelivery{{0, 1, 1}, {1, 2, 1}, {2, 3, 1}}) {
		t.Fatalf("taken: %v", taken)
	}
	taker.Settle(Acked, taken[0].Number)
	if err := taker.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if start, messages, _ := leader.Backlog(key); start != 1 || messages != 2 {
		t.Errorf("%d messages from offset %d on", messages, start)
	}

	if err := leader.Node.Admin.Drain(t.Context(), leader.ID, true); err != nil {
		t.Fatal(err)
	}
	other, _ := Subscribe(t, leader, key, 10)
	var again []Delivery
	testkit.Until(t, "two messages come again", func() bool {
		again = append(again, other.Take(10)...)
		return len(again) >= 2
	})
	for _, d := range again {
		if d.Count != 2 || d.Failed != 0 {
			t.Errorf("%+v", d)
		}
	}
	taker.Settle(Acked, taken[1].Number)
	if err := taker.Flush(t.Context()); !errors.Is(err, consumer.ErrConsumerEnded) || taker.Attached() {
		t.Errorf("after the leadership: %v", err)
	}
}

func TestOnlyClassicQueuesHaveNoDefaultPrefetch(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	const count = 3*consumer.Unlimited + 1
	for kind, want := range map[string]int{"classic": count, "quorum": consumer.Unlimited} {
		DeclareWithDLQ(t, s, kind, fieldtable.Table{"x-queue-type": kind})
		PublishBodies(t, s, kind, "", make([]string, count)...)
		c, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: kind, Wake: func() {}})
		Succeeds(t, err)
		held := func() int64 {
			Succeeds(t, c.Flush(t.Context()))
			return s.LeadershipOf(KeyOf(s, kind)).Report().Held
		}
		if n := held(); n != consumer.Unlimited {
			t.Errorf("%s: %d messages are assigned to a client that reads nothing", kind, n)
		}
		taken := 0
		testkit.Until(t, "the messages arrive", func() bool { taken += len(c.Take(700)); return taken >= want })
		if n := held(); n != int64(want) {
			t.Errorf("%s: the consumer holds %d messages, want %d", kind, n, want)
		}
	}
}

// Rule Q4: an acknowledgement that the leader did not commit reaches the next leader.
func TestRuleQ4AckOutlivesTheLeader(t *testing.T) {
	testbed.Simulate(t, testRuleQ4AckOutlivesTheLeader)
}

func testRuleQ4AckOutlivesTheLeader(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "test")
	PublishAll(t, brokers[0], key, []byte("job"))
	leader := LeaderOf(t, brokers, key)
	gateway := brokers[leader.ID%3]
	c, wake := Subscribe(t, gateway, key, 1)
	d := TakeOne(t, c, wake)

	leader.Stop() // it fails all calls from now on, but Raft does not elect another leader yet
	c.Settle(Acked, d.Number)
	soon, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_ = c.Flush(soon) // time for some attempts to fail
	leader.Kill()
	if err := c.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	WantStored(t, gateway.Service, key, 0)
}

// While the broker's memory for deliveries is full, a consumer gets no message. It continues when there is room.
func TestConsumersWaitForMemory(t *testing.T) {
	t.Parallel()
	b := Cluster(t, 1, Options{})[0]
	q, pool := NewQueue(t, b, "q"), &b.Memory.Deliveries
	pool.Add(pool.Limit())
	PublishAll(t, b, q, []byte("first"), []byte("second"))
	c, wake := Subscribe(t, b, q, 1)
	testkit.Until(t, "the consumer waits", func() bool { return pool.Waits() > 0 })
	if early := c.Take(1); len(early) > 0 {
		t.Fatalf("%q was delivered into a full pool", early[0].Message.Body)
	}
	pool.Release(pool.Limit())
	for range 2 {
		c.Settle(Acked, TakeOne(t, c, wake).Number)
	}
	testkit.Until(t, "all is settled", IsEmpty(t, b, q))
}

// The leaders of many queues share the memory for cached batches.
func TestCachedBatchesFitTheirPool(t *testing.T) {
	t.Parallel()
	const size = 100 << 10
	b := Cluster(t, 1, Options{})[0]
	b.Memory.Caches.SetCeiling(size)
	for name := range strings.SplitSeq("abcdefghijkl", "") {
		q := NewQueue(t, b, name)
		c, wake := Subscribe(t, b, q, 1)
		PublishAll(t, b, q, make([]byte, size))
		c.Settle(Acked, TakeOne(t, c, wake).Number)
		if used := b.Memory.Caches.Used(); used > 5*size { // a cache that is in use is not emptied
			t.Fatalf("%d bytes are cached", used)
		}
	}
}
