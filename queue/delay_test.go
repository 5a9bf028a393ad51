package queue

import (
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// send publishes one message with properties and waits for its confirm.
func send(t *testing.T, s *Service, exchange, key, body string, p wire.Properties) error {
	t.Helper()
	var heard confirms
	routed, err := s.Publish("/", &message.Message{Exchange: exchange, RoutingKey: key, Properties: p.Append(nil), Body: []byte(body)}, &heard, 0)
	if err != nil {
		return err
	}
	if !routed {
		t.Fatalf("%s went nowhere", body)
	}
	until(t, body+" is confirmed", func() bool { return heard.count() == 1 })
	return nil
}

// punctual takes the next message, which must not come before its time.
func punctual(t *testing.T, s *Service, queue, body string) Delivery {
	t.Helper()
	d := got(t, s, queue, Done)
	now, _ := s.clock()
	if string(d.Message.Body) != body || d.Message.StoredDelay(now, true) > now {
		t.Errorf("%s came at %d, want %s", d.Message.Body, now, body)
	}
	return d
}

func TestDelayedExchange(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	x := Exchange{VHost: "/", Name: "later", Type: "x-delayed-message", Durable: true}
	refused(t, s.DeclareExchange(ctx, x), refusal.Invalid, "x-delayed-type")
	x.Arguments = fieldtable.Table{"x-delayed-type": "topic"}
	for range 2 {
		if err := s.DeclareExchange(ctx, x); err != nil {
			t.Fatal(err)
		}
	}
	x.Arguments = fieldtable.Table{"x-delayed-type": "direct"}
	refused(t, s.DeclareExchange(ctx, x), refusal.Invalid, "x-delayed-type")

	// The queue was declared without delays, and had a message before.
	declared(t, s, "plain", fieldtable.Table{"x-max-length": int32(3)})
	published(t, s, "plain", "", "before")
	if err := s.Bind(ctx, Binding{VHost: "/", Source: "later", Target: "plain", Key: "order.*"}, ""); err != nil {
		t.Fatal(err)
	}
	for body, delay := range map[string]int32{"second": 500, "first": 250, "at once": 0, "never": 3_600_000} {
		if err := send(t, s, "later", "order.new", body, wire.Properties{Headers: fieldtable.Table{"x-delay": delay}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, body := range []string{"before", "at once", "first"} {
		punctual(t, s, "plain", body)
	}
	d := punctual(t, s, "plain", "second")
	if p, err := wire.ReadProperties(d.Message.Properties); err != nil || p.Headers["x-delay"] != int32(-500) {
		t.Errorf("%v, %v", p.Headers, err)
	}
	lacks(t, s, "plain")
}

func TestDelayHeaders(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "jobs", fieldtable.Table{"x-message-ttl": int32(60_000)})
	now, _ := s.clock()
	year := message.MaxDelay.Milliseconds()
	for _, c := range []struct {
		header string
		value  any
		err    string
	}{
		{"balsa-deliver-at", now + 300, ""},
		{"balsa-deliver-at", now - 5, ""},
		{"balsa-delay", "200", ""},
		{"balsa-delay-level", int32(1), ""},
		{"x-delay", int32(3_600_000), ""}, // counts only at an exchange for it
		{"balsa-delay", year + 1, "365 days"},
		{"balsa-deliver-at", now + 2*year, "365 days"},
		{"balsa-delay-level", int32(-1), "from 1 to 18"},
		{"balsa-delay", "soon", "whole number"},
	} {
		err := send(t, s, "", "jobs", c.header, wire.Properties{Headers: fieldtable.Table{c.header: c.value}})
		if c.err != "" {
			refused(t, err, refusal.Invalid, c.err)
		} else if err != nil {
			t.Errorf("%s: %v", c.header, err)
		}
	}
	for range 5 {
		d := got(t, s, "jobs", Done)
		if now, _ := s.clock(); d.Message.StoredDelay(now, false) > now {
			t.Errorf("%s came too early", d.Message.Body)
		}
	}
	lacks(t, s, "jobs")
}

// The time to live of a delayed message begins when it could be delivered.
func TestDelayedMessageExpires(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "jobs", fieldtable.Table{"x-message-ttl": int32(1)})
	began := time.Now()
	if err := send(t, s, "", "jobs", "late", wire.Properties{Headers: fieldtable.Table{"balsa-delay": int32(300)}}); err != nil {
		t.Fatal(err)
	}
	died(t, got(t, s, "dead", Done), "late", "jobs", "expired")
	if after := time.Since(began); after < 300*time.Millisecond {
		t.Errorf("it expired after %v", after)
	}
}

func TestCancelDelayed(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	declared(t, s, "jobs", fieldtable.Table{})
	for _, id := range []string{"a", "b", "b", "c"} {
		if err := send(t, s, "", "jobs", id, wire.Properties{MessageID: id, Headers: fieldtable.Table{"balsa-delay": int64(3_600_000)}}); err != nil {
			t.Fatal(err)
		}
	}
	lacks(t, s, "jobs") // waits until all are admitted
	for _, c := range []struct {
		offset int64
		id     string
		want   int64
	}{{-1, "b", 2}, {-1, "b", 0}, {0, "", 1}, {0, "", 0}, {99, "", 0}} {
		if n, err := s.CancelDelayed(ctx, "/", "jobs", 0, c.offset, c.id); n != c.want || err != nil {
			t.Errorf("%+v: %d, %v", c, n, err)
		}
	}
	until(t, "one is left", func() bool {
		r := s.Reports()
		return slices.ContainsFunc(r, func(r Report) bool { return r.Topic == "jobs" && r.Delayed == 1 })
	})
}

func TestOrderByKey(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "jobs", fieldtable.Table{"x-order-by-key": true})
	if err := s.DeclareExchange(t.Context(), Exchange{VHost: "/", Name: "keys", Type: "fanout", Durable: true}); err != nil {
		t.Fatal(err)
	}
	if err := s.Bind(t.Context(), Binding{VHost: "/", Source: "keys", Target: "jobs"}, ""); err != nil {
		t.Fatal(err)
	}
	for _, body := range []string{"a1", "a2", "b1", "a3"} {
		if err := send(t, s, "keys", body[:1], body, wire.Properties{}); err != nil {
			t.Fatal(err)
		}
	}
	// a1 fails, and b1 is held meanwhile. a2 waits for a1 all the same.
	first, c, _, err := s.Get(t.Context(), "/", "jobs", "")
	if err != nil || first == nil || string(first.Message.Body) != "a1" {
		t.Fatal(first, err)
	}
	got(t, s, "jobs", Done) // b1
	lacks(t, s, "jobs")
	c.Settle(Failed, first.Number)
	if list := bodies(t, s, "jobs", 3); !slices.Equal(list, []string{"a1", "a2", "a3"}) {
		t.Error(list)
	}
}
