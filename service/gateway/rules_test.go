package gateway_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// These tests use sessions as a careless front end would, without any optional call. Their sleeps are simulated.

var plain wire.Properties

func TestGatewayNeedsAllItsParts(t *testing.T) {
	if _, err := gateway.New(gateway.Options{Guard: auth.Open()}); err == nil {
		t.Error("New accepted options with only a guard, want an error")
	}
}

func TestRuleA1NothingPassesWithoutTheLease(t *testing.T) {
	inWorld(t, func(w *world) {
		w.rights.Only(w, "all topic q")
		s := w.open(gateway.AMQP)
		writer := s.Writer("test")
		c, woken, _ := w.consume()
		w.want("a publish", w.publish(writer, 1, plain), 0)
		time.Sleep(time.Second)

		w.isolated.Store(true)
		w.want("a publish without the lease", w.publish(writer, 1, plain), refusal.Isolated)
		w.want("a read from the socket", s.Received(w.Context()), refusal.Isolated)
		err := s.GetUpTo(w.Context(), "test", "/", "q", 1, func(queue.Got) error { return nil })
		w.want("a get without the lease", err, refusal.Isolated)
		if n := len(c.Take(1)); n > 0 {
			w.Fatalf("a consumer took %d messages without the lease, want none", n)
		}

		w.isolated.Store(false)
		queuetest.TakeOne(w.T, c, woken)
		w.wantStored(1)
	})
}

func TestRuleA2EveryRequestNeedsItsPermission(t *testing.T) {
	inWorld(t, func(w *world) {
		s, ctx := w.open(gateway.AMQP), w.Context()
		writer := s.Writer("test")
		w.rights.Only(w, "write topic q")
		w.want("a publish", w.publish(writer, 1, plain), 0)

		w.rights.Only(w, "describe topic q")
		w.want("a publish after the revocation", w.publish(writer, 1, plain), refusal.Denied)
		consume := queue.Consume{VHost: "/", Queue: "q", Wake: func() {}, Cancelled: func(error) {}}
		_, err := s.Consume(ctx, "test", consume)
		w.want("Consume", err, refusal.Denied)
		_, err = s.OpenLink(ctx, "test", consume)
		w.want("OpenLink", err, refusal.Denied)
		_, err = s.Find(ctx, "test", queue.Search{VHost: "/", Queue: "q", Limit: 1})
		w.want("Find", err, refusal.Denied)
		_, err = s.Redrive(ctx, "test", queue.Redrive{VHost: "/", Queue: "q"})
		w.want("Redrive", err, refusal.Denied)
		_, err = s.PurgeQueue(ctx, "/", "q")
		w.want("PurgeQueue", err, refusal.Denied)

		s.DropExclusive(ctx, "/", "q")
		s.Administer()
		_, err = s.DeleteQueue(ctx, "/", "q", false, false)
		w.want("DeleteQueue after Administer", err, refusal.Denied)
		if ready, err := queuetest.CountReady(w.T, w.engine, "q"); ready != 1 {
			w.Errorf("the queue has %d messages (%v), want 1", ready, err)
		}
	})
}

func TestRuleA3RevocationEndsBusyAndIdleConsumers(t *testing.T) {
	inWorld(t, func(w *world) {
		w.rights.Only(w, "read topic q")
		busy, _, busyEnd := w.consume()
		queuetest.PublishBodies(w.T, w.engine, "q", "", "secret")
		_, _, idleEnd := w.consume()
		time.Sleep(time.Second)

		w.rights.Only(w, "describe topic q")
		if n := len(busy.Take(1)); n > 0 {
			w.Fatalf("a consumer took %d buffered messages after the revocation, want none", n)
		}
		time.Sleep(time.Second)
		if len(busyEnd) != 1 || len(idleEnd) != 1 {
			w.Fatalf("the consumers were cancelled %d and %d times, want once each", len(busyEnd), len(idleEnd))
		}
		w.want("the cancellation", <-idleEnd, refusal.Denied)
		queuetest.AwaitReady(w.T, w.engine, "q", 1)
	})
}

func TestRuleA4UserIDIsTheVerifiedName(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, login := range []string{"admin", ""} {
			id := auth.Identity{Principal: "User:CN=alice"}
			s := w.gateway.Open(gateway.Client{FrontEnd: gateway.AMQP, Identity: id, Login: login})
			defer s.Close()
			writer := s.Writer("test")

			queuetest.WantText(w.T, s.User(), "CN=alice")
			w.want("the own name", w.publish(writer, 1, wire.Properties{UserID: "CN=alice"}), 0)
			w.want("another name", w.publish(writer, 1, wire.Properties{UserID: "admin"}), refusal.Invalid)
		}
		w.wantStored(2)
	})
}

func TestRuleA5TheTopicsRulesApply(t *testing.T) {
	inWorld(t, func(w *world) {
		writer := w.open(gateway.AMQP).Writer("test")
		w.redeclare(queuetest.StreamType)
		w.want("a publish", w.publish(writer, 1, plain), 0)
		queuetest.Configure(w.T, w.engine, "q", "cleanup.policy", "compact")
		w.want("a message without a key", w.publish(writer, 1, plain), refusal.Invalid)

		internal := *w.engine.Node.Image().Topic("q")
		internal.Internal = true
		m := &message.Message{RoutingKey: "q"}
		err := writer.PublishTo(w.Context(), &internal, []byte("key"), m, new(queuetest.Confirms), 0)
		w.want("a write to an internal topic", err, refusal.BrokersOnly)
	})
}

// wantPaused checks that a request waits for as long as its quota exists, but not longer.
func (w *world) wantPaused(what string, request func() error) {
	w.Helper()
	done := make(chan error, 1)
	go func() { done <- request() }()
	time.Sleep(30 * time.Second)
	if len(done) > 0 {
		w.Fatalf("%s returned %v, want it to wait for the quota", what, <-done)
	}

	w.quotas.Store(meta.NewImage())
	time.Sleep(5 * time.Second)
	if len(done) == 0 {
		w.Errorf("%s still waits after the quota was removed", what)
	}
	w.want(what, <-done, 0)
}

func TestRuleA6ProducerQuota(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limit(meta.QuotaProducerRate, 10)
		writer := w.open(gateway.AMQP).Writer("test")
		w.want("the first publish", w.publish(writer, 10_000, plain), 0)

		w.want("the input of a client that only reads", w.open(gateway.HTTP).Received(w.Context()), 0)
		w.want("a new connection", w.publish(w.open(gateway.HTTP).Writer("test"), 1, plain), refusal.Throttled)
		w.wantPaused("the second publish", func() error { return w.publish(writer, 1, plain) })
	})
}

// A client that opens a session for each request must pay for a large message, which the meter soon forgets.
func TestRuleA6PauseOutlastsTheSession(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limit(meta.QuotaProducerRate, 100)
		request := func() error { return w.publish(w.open(gateway.HTTP).Writer("test"), 10_000, plain) }
		w.want("the first request", request(), 0)
		time.Sleep(time.Minute)
		w.want("a request during the pause", request(), refusal.Throttled)
		time.Sleep(time.Minute)
		w.want("a request after the pause", request(), 0)
	})
}

func TestRuleA6ConsumerQuota(t *testing.T) {
	inWorld(t, func(w *world) {
		large := strings.Repeat("x", 10_000)
		queuetest.PublishBodies(w.T, w.engine, "q", "", large, large)
		w.limit(meta.QuotaConsumerRate, 10)
		c, woken, _ := w.consume()
		queuetest.TakeOne(w.T, c, woken)

		err := w.open(gateway.HTTP).GetUpTo(w.Context(), "test", "/", "q", 1, func(queue.Got) error { return nil })
		w.want("a get on a new connection", err, refusal.Throttled)
		w.wantPaused("the second delivery", func() error {
			for len(c.Take(1)) == 0 {
				<-woken
			}
			return nil
		})
	})
}

func TestRuleA6QuotaOfChanges(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limit(meta.QuotaMutationRate, 0.01)
		declare := func(front gateway.FrontEnd, name string) error {
			_, err := w.open(front).DeclareQueue(w.Context(), queue.Declare{VHost: "/", Name: name, Durable: true})
			return err
		}
		w.want("the first declaration", declare(gateway.HTTP, "a"), 0)
		w.want("its repetition", declare(gateway.HTTP, "a"), 0)
		w.want("another declaration", declare(gateway.HTTP, "b"), refusal.Throttled)
		_, err := w.open(gateway.HTTP).DeleteQueue(w.Context(), "/", "a", false, false)
		w.want("a deletion", err, refusal.Throttled)
		w.wantPaused("a declaration over AMQP", func() error { return declare(gateway.AMQP, "b") })
	})
}

func TestRuleA6KeyIsCharged(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limit(meta.QuotaProducerRate, 10)
		writer, topic := w.open(gateway.HTTP).Writer("test"), w.engine.Node.Image().Topic("q")
		m := &message.Message{RoutingKey: "q"}
		err := writer.PublishTo(w.Context(), topic, make([]byte, 1000), m, new(queuetest.Confirms), 0)
		w.want("a large key", err, 0)
		w.want("the next publish", w.publish(writer, 1, plain), refusal.Throttled)
	})
}

func TestRuleA6DiscardedInputIsCharged(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limit(meta.QuotaProducerRate, 10)
		s := w.open(gateway.AMQP)
		s.Discarded(10_000)
		w.wantPaused("the next read from the socket", func() error { return s.Received(w.Context()) })
	})
}

// A transaction is checked as a whole, so no pause may come between its check and its first message.
func TestCheckWaitsForTheQuota(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limit(meta.QuotaProducerRate, 10)
		w.want("a publish", w.publish(w.open(gateway.AMQP).Writer("test"), 10_000, plain), 0)
		writer := w.open(gateway.AMQP).Writer("test")
		m := &message.Message{RoutingKey: "q"}
		w.wantPaused("a check", func() error { return writer.Check(w.Context(), "/", m) })
	})
}

func TestThrottledLinkLeavesMessagesToOthers(t *testing.T) {
	inWorld(t, func(w *world) {
		queuetest.PublishBodies(w.T, w.engine, "q", "", strings.Repeat("x", 10_000), "next")
		w.limit(meta.QuotaConsumerRate, 10)
		woken := make(chan struct{}, 1000)
		l, err := w.open(gateway.AMQP10).OpenLink(w.Context(), "test", queue.Consume{
			VHost: "/", Queue: "q", Tag: "test", Wake: func() { woken <- struct{}{} }, Cancelled: func(error) {},
		})
		w.want("OpenLink", err, 0)
		defer l.Close()
		l.Grant(1, false)
		queuetest.TakeOne(w.T, l, woken)

		l.Grant(10, true)
		time.Sleep(5 * time.Second)
		if ready, err := queuetest.CountReady(w.T, w.engine, "q"); ready != 1 || l.Drained() {
			w.Errorf("%d messages are ready (%v) and drained is %t, want 1 and false", ready, err, l.Drained())
		}
		w.quotas.Store(meta.NewImage())
		queuetest.TakeOne(w.T, l, woken)
	})
}

func TestConsumerWithoutTheLeaseIsRarelyWoken(t *testing.T) {
	inWorld(t, func(w *world) {
		c, woken, _ := w.consume()
		w.isolated.Store(true)
		wakes := 0
		for start := time.Now(); time.Since(start) < 10*time.Second; wakes++ {
			c.Take(1)
			<-woken
		}
		if wakes > 50 {
			w.Errorf("the consumer was woken %d times in 10 s, want at most 50", wakes)
		}
	})
}

func TestImportOverdrawsTheQuotaOfChanges(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limit(meta.QuotaMutationRate, 0.01)
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		s := w.open(gateway.HTTP)
		s.Administer()
		for _, name := range []string{"a", "b", "c"} {
			_, err := s.DeclareQueue(ctx, queue.Declare{VHost: "/", Name: name, Durable: true})
			w.want("the import of "+name, err, 0)
		}

		_, err := w.open(gateway.HTTP).DeleteQueue(w.Context(), "/", "a", false, false)
		w.want("a change after the import", err, refusal.Throttled)
	})
}

// heldQueues stores nothing, and keeps the confirms for the test to send.
type heldQueues struct {
	gateway.Queues
	confirms []func()
}

func (*heldQueues) Targets(string, *message.Message, *router.Memo, []router.Target) ([]router.Target, error) {
	return nil, nil
}

func (q *heldQueues) Dispatch(
	_ string, _ []router.Target, _ *message.Message, c queue.Confirmer, tag uint64,
) (bool, error) {
	q.confirms = append(q.confirms, func() { c.Confirmed([]uint64{tag}, nil) })
	return true, nil
}

type tagList []uint64

func (l *tagList) Confirmed(tags []uint64, _ error) { *l = append(*l, tags...) }

func TestRuleA7UnstoredMessagesAreBounded(t *testing.T) {
	queues := &heldQueues{}
	s := gatewaytest.New(gateway.Options{Queues: queues}).Open(gateway.Client{FrontEnd: gateway.ZeroMQ})
	defer s.Close()
	impatient, cancel := context.WithCancel(t.Context())
	cancel()

	var sent, confirmed tagList
	writer, m := s.Writer("test"), &message.Message{Body: make([]byte, 1<<20)}
	for tag := uint64(gateway.TagLimit - 1); len(sent) < 100; tag-- {
		if _, err := writer.Publish(impatient, "/", m, &confirmed, tag); err != nil {
			break
		}
		sent = append(sent, tag)
	}
	if want := int(s.Window() >> 20); len(sent) != want {
		t.Errorf("the session accepted %d MiB without a confirm, want %d", len(sent), want)
	}

	for _, confirm := range queues.confirms {
		confirm()
	}
	if !slices.Equal(confirmed, sent) || s.Unstored() != 0 {
		t.Errorf("the tags %v were confirmed and %d bytes remain, want %v and none", confirmed, s.Unstored(), sent)
	}
}

func TestRuleA7OneLargeMessageFillsTheWindow(t *testing.T) {
	s := gatewaytest.New(gateway.Options{Queues: &heldQueues{}}).Open(gateway.Client{FrontEnd: gateway.AMQP})
	defer s.Close()
	_, err := s.Writer("test").Publish(t.Context(), "/", &message.Message{Body: make([]byte, 20<<20)}, new(tagList), 0)
	if err != nil || s.Unstored() <= s.Window() {
		t.Errorf("20 MiB count as %d bytes (%v), want more than the window of %d", s.Unstored(), err, s.Window())
	}
}
