package leader_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

func TestDeadLetters(t *testing.T) { testbed.Simulate(t, testDeadLetters) }

func testDeadLetters(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)

	// Rejected, and rejected too often.
	DeclareWithDLQ(t, s, "work", fieldtable.Table{"x-delivery-limit": int32(1)})
	PublishBodies(t, s, "work", "", "no", "poison")
	GetOne(t, s, "work", Rejected)
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "no", "work", "rejected")
	for _, want := range []uint32{0, 1} {
		if d := GetOne(t, s, "work", Modified); d.Failed != want {
			t.Errorf("x-delivery-count %d, want %d", d.Failed, want)
		}
	}
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "poison", "work", "delivery_limit")

	// Too many.
	DeclareWithDLQ(t, s, "short", fieldtable.Table{"x-max-length": int32(2)})
	PublishBodies(t, s, "short", "", "1", "2", "3", "4")
	for _, body := range []string{"1", "2"} {
		WantDeadLetter(t, GetOne(t, s, "dead", Acked), body, "short", "maxlen")
	}
	if ready, err := CountReady(t, s, "short"); err != nil || ready != 2 {
		t.Errorf("%d are left, %v", ready, err)
	}

	// A message that would go round for ever is dropped.
	DeclareWithDLQ(t, s, "round", fieldtable.Table{"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "round"})
	PublishBodies(t, s, "round", "", "dropped")
	testkit.Until(t, "it is gone", func() bool {
		l := s.LeadershipOf(meta.PartitionKey{Topic: s.Node.Image().Queue("/", "round").ID})
		return l != nil && l.Start() == 1
	})
	WantEmpty(t, s, "round")
	WantEmpty(t, s, "dead")
	testkit.Until(t, "the letters are counted", func() bool {
		return s.Counters.DeadLettersStored.Load() == 4 && s.Drops.Total(drops.DeadLetterCycle) == 1
	})
}

func TestExpiry(t *testing.T) { testbed.Simulate(t, testExpiry) }

func testExpiry(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "ttl", fieldtable.Table{"x-message-ttl": int32(1)})
	PublishBodies(t, s, "ttl", "3600000", "1", "2", "3")
	for _, body := range []string{"1", "2", "3"} {
		WantDeadLetter(t, GetOne(t, s, "dead", Acked), body, "ttl", "expired")
	}

	// Messages expire at the head. The one in front has no time to live.
	DeclareWithDLQ(t, s, "head", fieldtable.Table{})
	PublishBodies(t, s, "head", "", "first")
	PublishBodies(t, s, "head", "1", "behind")
	PublishBodies(t, s, "head", "", "last")
	DeclareWithDLQ(t, s, "clock", fieldtable.Table{})
	PublishBodies(t, s, "clock", "1", "tick")
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "tick", "clock", "expired") // so the time of "behind" is over, too
	if ready, err := CountReady(t, s, "head"); err != nil || ready != 3 {
		t.Errorf("%d are ready, %v", ready, err)
	}
	for _, body := range []string{"first", "last"} {
		if d := GetOne(t, s, "head", Acked); string(d.Message.Body) != body {
			t.Errorf("got %s, want %s", d.Message.Body, body)
		}
	}
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "behind", "head", "expired")

	// With 0 a message is delivered at once, or never.
	PublishBodies(t, s, "head", "0", "nobody waits")
	WantEmpty(t, s, "head")
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "nobody waits", "head", "expired")
	arrived := make(chan struct{}, 1)
	c, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "head", Wake: func() {
		select {
		case arrived <- struct{}{}:
		default:
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	PublishBodies(t, s, "head", "0", "awaited")
	for list := c.Take(1); ; list = c.Take(1) {
		if len(list) > 0 {
			if string(list[0].Message.Body) != "awaited" {
				t.Errorf("got %s", list[0].Message.Body)
			}
			break
		}
		select {
		case <-arrived:
		case <-time.After(Hangs):
			t.Fatal("an awaited message did not come")
		}
	}
}

// A client may work on a message beyond its TTL. A new leader does not know whether it was delivered.
func TestNewLeaderExpiresNoUnacknowledgedMessage(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers := Cluster(t, 3)
		DeclareWithDLQ(t, brokers[0].Service, "work", fieldtable.Table{})
		key := KeyOf(brokers[0].Service, "work")
		PublishBodies(t, brokers[0].Service, "work", "60000", "slow")
		PublishBodies(t, brokers[0].Service, "work", "", "next")
		old := LeaderOf(t, brokers, key)
		gateway := brokers[old.ID%3]
		c, wake := Subscribe(t, gateway, key, 3)
		WantText(t, string(TakeOne(t, c, wake).Message.Body), "slow")
		WantText(t, string(TakeOne(t, c, wake).Message.Body), "next")

		time.Sleep(2 * time.Minute)
		old.Kill()
		PublishBodies(t, gateway.Service, "work", "", "last")
		WantText(t, string(TakeOne(t, c, wake).Message.Body), "last")

		time.Sleep(time.Minute)
		WantStored(t, gateway.Service, key, 3)
		WantEmpty(t, gateway.Service, "dead")
	})
}

// Two brokers whose clocks are an hour apart: nobody knows which one is right. If messages expired by either, a wrong clock could take a
// whole queue.
func TestRuleQ16NothingExpiresByADoubtfulClock(t *testing.T) {
	testbed.Simulate(t, testRuleQ16NothingExpiresByADoubtfulClock)
}

func testRuleQ16NothingExpiresByADoubtfulClock(t *testing.T) {
	brokers := ClusterWith(t, 2, func() time.Time { return time.Now().Add(time.Hour) })
	s := brokers[0].Service
	DeclareWithDLQ(t, s, "q", fieldtable.Table{"x-message-ttl": int32(1)})
	PublishBodies(t, s, "q", "", "m")
	stored := time.Now()
	testkit.Until(t, "its time to live is over", func() bool { return time.Since(stored) > 50*time.Millisecond })
	if ready, err := CountReady(t, s, "q"); err != nil || ready != 1 {
		t.Errorf("%d are ready, %v", ready, err)
	}
	if d := GetOne(t, s, "q", Acked); string(d.Message.Body) != "m" {
		t.Errorf("got %s", d.Message.Body)
	}
}

// A queue with auto-delete goes with its last consumer, and one with x-expires when nobody has used it for so long.
func TestUnusedQueuesGo(t *testing.T) { testbed.Simulate(t, testUnusedQueuesGo) }

func testUnusedQueuesGo(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	exists := func(name string) bool { return s.Node.Image().Queue("/", name) != nil }
	for _, d := range []Declare{{Name: "auto", AutoDelete: true}, {Name: "short", Arguments: fieldtable.Table{"x-expires": int32(300)}}} {
		d.VHost, d.Durable = "/", true
		if _, err := s.DeclareQueue(t.Context(), d); err != nil {
			t.Fatal(err)
		}
	}
	var consumers []Consumer
	for _, name := range []string{"auto", "auto", "short"} {
		c, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: name, Wake: func() {}})
		if err != nil {
			t.Fatal(err)
		}
		consumers = append(consumers, c)
	}
	consumers[0].Close()
	time.Sleep(400 * time.Millisecond) // longer than x-expires, which the consumer of "short" holds off
	if !exists("auto") || !exists("short") {
		t.Error("a queue with a consumer was deleted")
	}
	consumers[1].Close()
	if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "auto", Passive: true}); err == nil {
		t.Error("the queue did not go with its last consumer")
	}
	closed := time.Now()
	consumers[2].Close()
	testkit.Until(t, "the queue expires", func() bool { return !exists("short") })
	if waited := time.Since(closed); waited < 300*time.Millisecond {
		t.Errorf("it expired after %v", waited)
	}
}

// x-max-length-bytes counts the bodies of ready messages. The oldest go, or the newest are refused.
func TestMaxLengthBytes(t *testing.T) { testbed.Simulate(t, testMaxLengthBytes) }

func testMaxLengthBytes(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "heavy", fieldtable.Table{"x-max-length-bytes": int32(10)})
	PublishBodies(t, s, "heavy", "", "1234", "5678")
	held, c, _, err := s.Get(t.Context(), "/", "heavy", "")
	if err != nil || string(held.Message.Body) != "1234" {
		t.Fatal(held, err)
	}
	PublishBodies(t, s, "heavy", "", "90")
	PublishBodies(t, s, "heavy", "", "abcd")
	WantEmpty(t, s, "dead") // 5678, 90 and abcd are 10 bytes
	c.Settle(Released, held.Number)
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "1234", "heavy", "maxlen")
	PublishBodies(t, s, "heavy", "", "efg")
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "5678", "heavy", "maxlen")
	for _, body := range []string{"90", "abcd", "efg"} {
		if d := GetOne(t, s, "heavy", Acked); string(d.Message.Body) != body {
			t.Errorf("got %s, want %s", d.Message.Body, body)
		}
	}
}

// With overflow=reject-publish a full queue refuses messages until there is room.
func TestRejectPublish(t *testing.T) { testbed.Simulate(t, testRejectPublish) }

func testRejectPublish(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		name := "full" + limit
		DeclareWithDLQ(t, s, name, fieldtable.Table{limit: int32(2), "x-overflow": "reject-publish-dlx"})
		publish := func(body string) error {
			var heard Confirms
			m := &message.Message{RoutingKey: name, Body: []byte(body)}
			if _, err := s.Route("/", m, nil, &heard, 0); err != nil {
				t.Fatal(err)
			}
			testkit.Until(t, "an answer", func() bool { return heard.Count() == 1 })
			return heard.Errs[0]
		}
		for _, body := range []string{"1", "2"} {
			if err := publish(body); err != nil {
				t.Error(err)
			}
		}
		refused := ""
		testkit.Until(t, "a message is refused", func() bool { refused += "x"; return publish(refused) != nil })
		WantDeadLetter(t, GetOne(t, s, "dead", Acked), refused, name, "maxlen")
		if d := GetOne(t, s, name, Acked); string(d.Message.Body) != "1" {
			t.Errorf("the oldest is %s", d.Message.Body)
		}
		for range len(refused) {
			GetOne(t, s, name, Acked)
		}
		testkit.Until(t, "there is room", func() bool { return publish("3") == nil })
		testkit.Until(t, "the refused ones are forgotten", func() bool {
			d, c, _, err := s.Get(t.Context(), "/", "dead", "")
			if d != nil {
				c.Settle(Acked, d.Number)
			}
			return d == nil && err == nil
		})
	}
}

// A queue's failed messages wait before the next try, longer each time.
func TestDelayedRetries(t *testing.T) { testbed.Simulate(t, testDelayedRetries) }

func testDelayedRetries(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "retry", fieldtable.Table{"x-delayed-retry-type": "failed", "x-delayed-retry-min": int32(100)})
	PublishBodies(t, s, "retry", "", "m")
	for failures := range 3 {
		began := time.Now()
		d := GetOne(t, s, "retry", Modified)
		if waited := time.Since(began); int(d.Failed) != failures || waited < time.Duration(failures)*90*time.Millisecond {
			t.Errorf("failure %d came after %v", d.Failed, waited)
		}
	}
}

// The next leader publishes the letters that the last one had in hand. None is lost.
func TestDeadLettersSurviveLeaders(t *testing.T) {
	testbed.Simulate(t, testDeadLettersSurviveLeaders)
}

func testDeadLettersSurviveLeaders(t *testing.T) {
	brokers := Cluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), Hangs)
	defer cancel()
	declare := func(name string, arguments fieldtable.Table) meta.PartitionKey {
		if _, err := brokers[1].DeclareQueue(ctx, Declare{VHost: "/", Name: name, Durable: true, Arguments: arguments}); err != nil {
			t.Fatal(err)
		}
		return meta.PartitionKey{Topic: brokers[1].Node.Image().Queue("/", name).ID}
	}
	declare("dead", nil)
	key := declare("work", fieldtable.Table{"x-max-length": int32(0), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	const count = 3000
	seen := map[string]bool{}
	for i := range count {
		m := message.Message{RoutingKey: "work", Body: fmt.Appendf(nil, "%d", i)}
		var heard Confirms
		if _, err := brokers[1].Route("/", &m, nil, &heard, 0); err != nil {
			t.Fatal(err)
		}
		if i == count/2 {
			if l, ok := brokers[1].Node.Leader(key.Topic, 0); ok && l.Node != 2 {
				brokers[l.Node-1].Kill()
			}
		}
	}
	wake := make(chan struct{}, 1)
	c, err := brokers[1].Consume(ctx, Consume{VHost: "/", Queue: "dead", Wake: func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	for len(seen) < count {
		list := c.Take(100)
		for _, d := range list {
			seen[string(d.Message.Body)] = true
			c.Settle(Acked, d.Number)
		}
		if len(list) == 0 {
			select {
			case <-wake:
			case <-ctx.Done():
				t.Fatalf("%d of %d dead letters came", len(seen), count)
			}
		}
	}
}

// Dead letters wait while many others have not reached their targets, and then go on.
func TestLettersWaitForRoom(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{})
	l := s.LeadershipOf(meta.PartitionKey{Topic: s.Node.Image().Queue("/", "work").ID})
	l.InFlightBytes().Hold(leader.MaxInFlightBytes)
	PublishBodies(t, s, "work", "", "1", "2")
	GetOne(t, s, "work", Rejected)
	GetOne(t, s, "work", Rejected)
	testkit.Until(t, "the letters wait", func() bool { return l.Report().Dead == 2 })
	WantEmpty(t, s, "dead")
	l.InFlightBytes().Done(leader.MaxInFlightBytes)
	for _, body := range []string{"1", "2"} {
		WantDeadLetter(t, GetOne(t, s, "dead", Acked), body, "work", "rejected")
	}
	testkit.Until(t, "no letter counts any more", func() bool {
		return l.InFlightBytes().Held() == 0 && l.InFlight() == 0
	})
}

// A recovered log ends all sessions. A queue with auto-delete waits for its consumers to come back.
func TestRecoveredQueueStays(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "auto", Durable: true, AutoDelete: true}); err != nil {
		t.Fatal(err)
	}
	key := meta.PartitionKey{Topic: s.Node.Image().Queue("/", "auto").ID}
	c, wake := Subscribe(t, &Broker{Service: s}, key, 1)
	l := s.LeadershipOf(key)
	if err := l.Log().ProposeIn(l.Epoch(), l.Recovered(), Hangs).Result().Err; err != nil {
		t.Fatal(err)
	}
	l.Maintain() // while nobody is attached, or a moment later
	PublishBodies(t, s, "auto", "", "kept")
	if d := TakeOne(t, c, wake); string(d.Message.Body) != "kept" {
		t.Fatalf("%+v", d)
	}
}
