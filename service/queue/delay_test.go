package queue_test

import (
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

func TestDelayedExchange(t *testing.T) { testbed.Simulate(t, testDelayedExchange) }

func testDelayedExchange(t *testing.T) {
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	x := Exchange{VHost: "/", Name: "later", Type: "x-delayed-message", Durable: true}
	WantRefusal(t, s.DeclareExchange(ctx, x), refusal.Invalid, "x-delayed-type")
	x.Arguments = fieldtable.Table{"x-delayed-type": "topic"}
	for range 2 {
		if err := s.DeclareExchange(ctx, x); err != nil {
			t.Fatal(err)
		}
	}
	x.Arguments = fieldtable.Table{"x-delayed-type": "direct"}
	WantRefusal(t, s.DeclareExchange(ctx, x), refusal.Invalid, "x-delayed-type")

	// The queue was declared without delays, and had a message before.
	DeclareWithDLQ(t, s, "plain", fieldtable.Table{"x-max-length": int32(3)})
	PublishBodies(t, s, "plain", "", "before")
	if err := s.Bind(ctx, Binding{VHost: "/", Source: "later", Target: "plain", Key: "order.*"}, ""); err != nil {
		t.Fatal(err)
	}
	for body, delay := range map[string]int32{"second": 500, "first": 250, "at once": 0, "never": 3_600_000} {
		if err := SendOne(t, s, "later", "order.new", body, wire.Properties{Headers: fieldtable.Table{"x-delay": delay}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, body := range []string{"before", "at once", "first"} {
		GetDue(t, s, "plain", body)
	}
	d := GetDue(t, s, "plain", "second")
	if p, err := wire.ReadProperties(d.Message.Properties); err != nil || p.Headers["x-delay"] != int32(-500) {
		t.Errorf("%v, %v", p.Headers, err)
	}
	WantEmpty(t, s, "plain")
}

func TestDelayHeaders(t *testing.T) { testbed.Simulate(t, testDelayHeaders) }

func testDelayHeaders(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "jobs", fieldtable.Table{"x-message-ttl": int32(60_000)})
	now, _ := s.Clock()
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
		err := SendOne(t, s, "", "jobs", c.header, wire.Properties{Headers: fieldtable.Table{c.header: c.value}})
		if c.err != "" {
			WantRefusal(t, err, refusal.Invalid, c.err)
		} else if err != nil {
			t.Errorf("%s: %v", c.header, err)
		}
	}
	for range 5 {
		d := GetOne(t, s, "jobs", Acked)
		if now, _ := s.Clock(); d.Message.StoredDelay(now, false) > now {
			t.Errorf("%s came too early", d.Message.Body)
		}
	}
	WantEmpty(t, s, "jobs")
}

// The time to live of a delayed message begins when it could be delivered.
func TestDelayedMessageExpires(t *testing.T) { testbed.Simulate(t, testDelayedMessageExpires) }

func testDelayedMessageExpires(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "jobs", fieldtable.Table{"x-message-ttl": int32(1)})
	began := time.Now()
	if err := SendOne(t, s, "", "jobs", "late", wire.Properties{Headers: fieldtable.Table{"balsa-delay": int32(300)}}); err != nil {
		t.Fatal(err)
	}
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "late", "jobs", "expired")
	if after := time.Since(began); after < 300*time.Millisecond {
		t.Errorf("it expired after %v", after)
	}
}

func TestCancelDelayed(t *testing.T) { testbed.Simulate(t, testCancelDelayed) }

func testCancelDelayed(t *testing.T) {
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	DeclareWithDLQ(t, s, "jobs", fieldtable.Table{})
	for _, id := range []string{"a", "b", "b", "c"} {
		if err := SendOne(t, s, "", "jobs", id, wire.Properties{MessageID: id, Headers: fieldtable.Table{"balsa-delay": int64(3_600_000)}}); err != nil {
			t.Fatal(err)
		}
	}
	WantEmpty(t, s, "jobs") // waits until all are admitted
	for _, c := range []struct {
		offset int64
		id     string
		want   int64
	}{{-1, "b", 2}, {-1, "b", 0}, {0, "", 1}, {0, "", 0}, {99, "", 0}} {
		if n, err := s.CancelDelayed(ctx, "/", "jobs", 0, c.offset, c.id); n != c.want || err != nil {
			t.Errorf("%+v: %d, %v", c, n, err)
		}
	}
	testkit.Until(t, "one is left", func() bool {
		r := s.Reports()
		return slices.ContainsFunc(r, func(r Report) bool { return r.Topic == "jobs" && r.Delayed == 1 })
	})
}

func TestOrderByKey(t *testing.T) { testbed.Simulate(t, testOrderByKey) }

func testOrderByKey(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "jobs", fieldtable.Table{"x-order-by-key": true})
	if err := s.DeclareExchange(t.Context(), Exchange{VHost: "/", Name: "keys", Type: "fanout", Durable: true}); err != nil {
		t.Fatal(err)
	}
	if err := s.Bind(t.Context(), Binding{VHost: "/", Source: "keys", Target: "jobs"}, ""); err != nil {
		t.Fatal(err)
	}
	for _, body := range []string{"a1", "a2", "b1", "a3"} {
		if err := SendOne(t, s, "keys", body[:1], body, wire.Properties{}); err != nil {
			t.Fatal(err)
		}
	}
	// a1 fails, and b1 is held meanwhile. a2 waits for a1 all the same.
	first, c, _, err := s.Get(t.Context(), "/", "jobs", "")
	if err != nil || first == nil || string(first.Message.Body) != "a1" {
		t.Fatal(first, err)
	}
	GetOne(t, s, "jobs", Acked) // b1
	WantEmpty(t, s, "jobs")
	c.Settle(Modified, first.Number)
	if list := GetBodies(t, s, "jobs", 3); !slices.Equal(list, []string{"a1", "a2", "a3"}) {
		t.Error(list)
	}
}

// One of two living brokers has a clock that is ahead, by less than the limit of trust. The time of a ledger never goes back, so the earlier clock
// has to count.
func TestOneClockAheadEndsNoDelay(t *testing.T) {
	testbed.Simulate(t, testOneClockAheadEndsNoDelay)
}

func testOneClockAheadEndsNoDelay(t *testing.T) {
	brokers := ClusterWith(t, 2, func() time.Time { return time.Now().Add(4 * time.Minute) })
	for _, b := range brokers {
		testkit.Until(t, "the clocks are compared", func() bool { _, trusted := b.Clock(); return trusted })
	}
	s := brokers[0].Service
	DeclareDurable(t, s, "q", nil)
	at := time.Now().Add(3 * time.Minute).UnixMilli()
	if err := SendOne(t, s, "", "q", "early", wire.Properties{Headers: fieldtable.Table{message.HeaderDeliverAt: at}}); err != nil {
		t.Fatal(err)
	}
	WantEmpty(t, s, "q")
}

// A leader with a wrong clock keeps the cluster's time when it no longer hears the other brokers. A frame with its own time could be committed when
// they are back.
func TestLeaderThatIsCutOffKeepsTheClustersTime(t *testing.T) {
	testbed.Simulate(t, testLeaderThatIsCutOffKeepsTheClustersTime)
}

func testLeaderThatIsCutOffKeepsTheClustersTime(t *testing.T) {
	brokers := ClusterWith(t, 3, func() time.Time { return time.Now().Add(time.Hour) })
	wrong := brokers[2]
	right := func() bool { return time.Until(wrong.Node.MedianTime().Latest).Abs() < time.Minute }
	testkit.Until(t, "the clocks are compared", right)
	brokers[0].Kill()
	brokers[1].Kill()
	testkit.Until(t, "it is alone", func() bool { return !wrong.Node.Alive(1) && !wrong.Node.Alive(2) })
	if now, _ := wrong.Clock(); !right() || time.Until(time.UnixMilli(now)).Abs() > time.Minute {
		t.Errorf("its time is %v", time.UnixMilli(now))
	}
}

// Two of three brokers agree. The third one goes by their time, so the delays of the queues that it leads still end.
func TestBrokerWithAWrongClockUsesTheMedian(t *testing.T) {
	testbed.Simulate(t, testBrokerWithAWrongClockUsesTheMedian)
}

func testBrokerWithAWrongClockUsesTheMedian(t *testing.T) {
	for _, b := range ClusterWith(t, 3, func() time.Time { return time.Now().Add(time.Hour) }) {
		testkit.Until(t, "it trusts the right time", func() bool {
			before := time.Now()
			now, trusted := b.Clock()
			return trusted && time.UnixMilli(now).Sub(before).Abs() < time.Minute
		})
	}
}
