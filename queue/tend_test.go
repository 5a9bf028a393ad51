package queue

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/message"
)

// declared makes a queue whose dead letters go to the queue "dead".
func declared(t *testing.T, s *Service, name string, arguments fieldtable.Table) {
	t.Helper()
	for _, d := range []Declare{{Name: "dead"}, {Name: name, Arguments: arguments}} {
		d.VHost, d.Durable = "/", true
		if d.Name != "dead" && d.Arguments["x-dead-letter-exchange"] == nil {
			d.Arguments["x-dead-letter-exchange"], d.Arguments["x-dead-letter-routing-key"] = "", "dead"
		}
		if _, err := s.DeclareQueue(t.Context(), d); err != nil {
			t.Fatal(err)
		}
	}
}

// published publishes messages to a queue, and returns when they are confirmed.
func published(t *testing.T, s *Service, queue, expiration string, bodies ...string) {
	t.Helper()
	var heard confirms
	properties := wire.Properties{Expiration: expiration}
	for i, body := range bodies {
		m := message.Message{RoutingKey: queue, Properties: properties.Append(nil), Body: []byte(body)}
		if routed, err := s.Publish("/", &m, &heard, uint64(i)); !routed || err != nil {
			t.Fatal(routed, err)
		}
	}
	until(t, "all are confirmed", func() bool { return heard.count() == len(bodies) })
}

// got takes the next message of a queue, and settles it.
func got(t *testing.T, s *Service, queue string, o Outcome) (d Delivery) {
	t.Helper()
	until(t, "a message comes to "+queue, func() bool {
		next, c, _, err := s.Get(t.Context(), "/", queue, "")
		if err != nil {
			t.Fatal(err)
		}
		if next == nil {
			return false
		}
		d = *next
		c.Settle(o, d.Number)
		return true
	})
	return d
}

func lacks(t *testing.T, s *Service, queue string) {
	t.Helper()
	if d, _, _, err := s.Get(t.Context(), "/", queue, ""); d != nil || err != nil {
		t.Errorf("%s has %+v, %v", queue, d, err)
	}
}

// died checks the body and the latest death of a dead letter.
func died(t *testing.T, d Delivery, body, queue, reason string) {
	t.Helper()
	p, err := wire.ReadProperties(d.Message.Properties)
	if err != nil {
		t.Fatal(err)
	}
	deaths, _ := p.Headers["x-death"].([]any)
	last := fieldtable.Table{}
	if len(deaths) > 0 {
		last, _ = deaths[0].(fieldtable.Table)
	}
	if got := fmt.Sprintf("%s %v %v", d.Message.Body, last["queue"], last["reason"]); got != body+" "+queue+" "+reason {
		t.Errorf("the dead letter is %q, want %s %s %s", got, body, queue, reason)
	}
}

func TestDeadLetters(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)

	// Rejected, and rejected too often.
	declared(t, s, "work", fieldtable.Table{"x-delivery-limit": int32(1)})
	published(t, s, "work", "", "no", "poison")
	got(t, s, "work", Rejected)
	died(t, got(t, s, "dead", Done), "no", "work", "rejected")
	for _, want := range []uint32{0, 1} {
		if d := got(t, s, "work", Failed); d.Failed != want {
			t.Errorf("x-delivery-count %d, want %d", d.Failed, want)
		}
	}
	died(t, got(t, s, "dead", Done), "poison", "work", "delivery_limit")

	// Too many.
	declared(t, s, "short", fieldtable.Table{"x-max-length": int32(2)})
	published(t, s, "short", "", "1", "2", "3", "4")
	for _, body := range []string{"1", "2"} {
		died(t, got(t, s, "dead", Done), body, "short", "maxlen")
	}
	if ready, _, err := s.counts(t.Context(), s.node.Image().Queue("/", "short")); err != nil || ready != 2 {
		t.Errorf("%d are left, %v", ready, err)
	}

	// A message that would go round for ever is dropped.
	declared(t, s, "round", fieldtable.Table{"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "round"})
	published(t, s, "round", "", "dropped")
	until(t, "it is gone", func() bool {
		l := s.leadOf(meta.PartitionKey{Topic: s.node.Image().Queue("/", "round").ID})
		return l != nil && l.Start() == 1
	})
	lacks(t, s, "round")
	lacks(t, s, "dead")
	until(t, "the letters are counted", func() bool { return s.deadLetters.stored.Load() == 4 && s.deadLetters.dropped.Load() == 1 })
}

func TestExpiry(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "ttl", fieldtable.Table{"x-message-ttl": int32(1)})
	published(t, s, "ttl", "3600000", "1", "2", "3")
	for _, body := range []string{"1", "2", "3"} {
		died(t, got(t, s, "dead", Done), body, "ttl", "expired")
	}

	// Messages expire at the head. The one in front has no time to live.
	declared(t, s, "head", fieldtable.Table{})
	published(t, s, "head", "", "first")
	published(t, s, "head", "1", "behind")
	published(t, s, "head", "", "last")
	declared(t, s, "clock", fieldtable.Table{})
	published(t, s, "clock", "1", "tick")
	died(t, got(t, s, "dead", Done), "tick", "clock", "expired") // so the time of "behind" is over, too
	if ready, _, err := s.counts(t.Context(), s.node.Image().Queue("/", "head")); err != nil || ready != 3 {
		t.Errorf("%d are ready, %v", ready, err)
	}
	for _, body := range []string{"first", "last"} {
		if d := got(t, s, "head", Done); string(d.Message.Body) != body {
			t.Errorf("got %s, want %s", d.Message.Body, body)
		}
	}
	died(t, got(t, s, "dead", Done), "behind", "head", "expired")

	// With 0 a message is delivered at once, or never.
	published(t, s, "head", "0", "nobody waits")
	lacks(t, s, "head")
	died(t, got(t, s, "dead", Done), "nobody waits", "head", "expired")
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
	published(t, s, "head", "0", "awaited")
	for list := c.Take(1); ; list = c.Take(1) {
		if len(list) > 0 {
			if string(list[0].Message.Body) != "awaited" {
				t.Errorf("got %s", list[0].Message.Body)
			}
			break
		}
		select {
		case <-arrived:
		case <-time.After(hangs):
			t.Fatal("an awaited message did not come")
		}
	}
}

// Two brokers whose clocks are an hour apart: nobody knows which one is right. If messages expired by either, a wrong clock could take a
// whole queue.
func TestRuleQ16NothingExpiresByADoubtfulClock(t *testing.T) {
	brokers := testClusterWith(t, 2, func() time.Time { return time.Now().Add(time.Hour) })
	s := brokers[0].Service
	declared(t, s, "q", fieldtable.Table{"x-message-ttl": int32(1)})
	published(t, s, "q", "", "m")
	stored := time.Now()
	until(t, "its time to live is over", func() bool { return time.Since(stored) > 50*time.Millisecond })
	if ready, _, err := s.counts(t.Context(), s.node.Image().Queue("/", "q")); err != nil || ready != 1 {
		t.Errorf("%d are ready, %v", ready, err)
	}
	if d := got(t, s, "q", Done); string(d.Message.Body) != "m" {
		t.Errorf("got %s", d.Message.Body)
	}
}

// A queue with auto-delete goes with its last consumer, and one with x-expires when nobody has used it for so long.
func TestUnusedQueuesGo(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	exists := func(name string) bool { return s.node.Image().Queue("/", name) != nil }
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
	until(t, "the queue expires", func() bool { return !exists("short") })
	if waited := time.Since(closed); waited < 300*time.Millisecond {
		t.Errorf("it expired after %v", waited)
	}
}

// x-max-length-bytes counts the bodies of ready messages. The oldest go, or the newest are refused.
func TestMaxLengthBytes(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "heavy", fieldtable.Table{"x-max-length-bytes": int32(10)})
	published(t, s, "heavy", "", "1234", "5678")
	held, c, _, err := s.Get(t.Context(), "/", "heavy", "")
	if err != nil || string(held.Message.Body) != "1234" {
		t.Fatal(held, err)
	}
	published(t, s, "heavy", "", "90")
	published(t, s, "heavy", "", "abcd")
	lacks(t, s, "dead") // 5678, 90 and abcd are 10 bytes
	c.Settle(Returned, held.Number)
	died(t, got(t, s, "dead", Done), "1234", "heavy", "maxlen")
	published(t, s, "heavy", "", "efg")
	died(t, got(t, s, "dead", Done), "5678", "heavy", "maxlen")
	for _, body := range []string{"90", "abcd", "efg"} {
		if d := got(t, s, "heavy", Done); string(d.Message.Body) != body {
			t.Errorf("got %s, want %s", d.Message.Body, body)
		}
	}
}

// With overflow=reject-publish a full queue refuses messages until there is room.
func TestRejectPublish(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		name := "full" + limit
		declared(t, s, name, fieldtable.Table{limit: int32(2), "x-overflow": "reject-publish-dlx"})
		publish := func(body string) error {
			var heard confirms
			if _, err := s.Publish("/", &message.Message{RoutingKey: name, Body: []byte(body)}, &heard, 0); err != nil {
				t.Fatal(err)
			}
			until(t, "an answer", func() bool { return heard.count() == 1 })
			heard.mu.Lock()
			defer heard.mu.Unlock()
			return heard.errs[0]
		}
		for _, body := range []string{"1", "2"} {
			if err := publish(body); err != nil {
				t.Error(err)
			}
		}
		refused := ""
		until(t, "a message is refused", func() bool { refused += "x"; return publish(refused) != nil })
		died(t, got(t, s, "dead", Done), refused, name, "maxlen")
		if d := got(t, s, name, Done); string(d.Message.Body) != "1" {
			t.Errorf("the oldest is %s", d.Message.Body)
		}
		for range len(refused) {
			got(t, s, name, Done)
		}
		until(t, "there is room", func() bool { return publish("3") == nil })
		until(t, "the refused ones are forgotten", func() bool {
			d, c, _, err := s.Get(t.Context(), "/", "dead", "")
			if d != nil {
				c.Settle(Done, d.Number)
			}
			return d == nil && err == nil
		})
	}
}

// A queue's failed messages wait before the next try, longer each time.
func TestDelayedRetries(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "retry", fieldtable.Table{"x-delayed-retry-type": "failed", "x-delayed-retry-min": int32(100)})
	published(t, s, "retry", "", "m")
	for failures := range 3 {
		began := time.Now()
		d := got(t, s, "retry", Failed)
		if waited := time.Since(began); int(d.Failed) != failures || waited < time.Duration(failures)*90*time.Millisecond {
			t.Errorf("failure %d came after %v", d.Failed, waited)
		}
	}
}

// The next leader publishes the letters that the last one had in hand. None is lost.
func TestDeadLettersSurviveLeaders(t *testing.T) {
	brokers := testCluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	declare := func(name string, arguments fieldtable.Table) meta.PartitionKey {
		if _, err := brokers[1].DeclareQueue(ctx, Declare{VHost: "/", Name: name, Durable: true, Arguments: arguments}); err != nil {
			t.Fatal(err)
		}
		return meta.PartitionKey{Topic: brokers[1].node.Image().Queue("/", name).ID}
	}
	declare("dead", nil)
	key := declare("work", fieldtable.Table{"x-max-length": int32(0), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	const count = 3000
	seen := map[string]bool{}
	for i := range count {
		m := message.Message{RoutingKey: "work", Body: fmt.Appendf(nil, "%d", i)}
		var heard confirms
		if _, err := brokers[1].Publish("/", &m, &heard, 0); err != nil {
			t.Fatal(err)
		}
		if i == count/2 {
			if l, ok := brokers[1].node.Leader(key.Topic, 0); ok && l.Node != 2 {
				brokers[l.Node-1].kill()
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
			c.Settle(Done, d.Number)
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
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "work", fieldtable.Table{})
	l := s.leadOf(meta.PartitionKey{Topic: s.node.Image().Queue("/", "work").ID})
	l.letters.bytes.Store(letterBytes)
	published(t, s, "work", "", "1", "2")
	got(t, s, "work", Rejected)
	got(t, s, "work", Rejected)
	until(t, "the letters wait", func() bool { return l.report().Dead == 2 })
	lacks(t, s, "dead")
	l.letters.bytes.Store(0)
	for _, body := range []string{"1", "2"} {
		died(t, got(t, s, "dead", Done), body, "work", "rejected")
	}
	until(t, "no letter counts any more", func() bool { return l.letters.bytes.Load() == 0 && l.letters.inHand.Load() == 0 })
}

// A recovered log ends all sessions. A queue with auto-delete waits for its consumers to come back.
func TestRecoveredQueueStays(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "auto", Durable: true, AutoDelete: true}); err != nil {
		t.Fatal(err)
	}
	key := meta.PartitionKey{Topic: s.node.Image().Queue("/", "auto").ID}
	c, wake := consume(t, &testBroker{Service: s}, key, 1)
	l := s.leadOf(key)
	if err := l.log.ProposeIn(l.epoch, l.Recovered(), hangs).Result().Err; err != nil {
		t.Fatal(err)
	}
	l.tend() // while nobody is attached, or a moment later
	published(t, s, "auto", "", "kept")
	if d := takeOne(t, c, wake); string(d.Message.Body) != "kept" {
		t.Fatalf("%+v", d)
	}
}
