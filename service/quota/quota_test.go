package quota

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/persistent"
)

// handClock stands still until it is advanced.
type handClock struct{ now time.Time }

func newHandClock() *handClock { return &handClock{now: time.Unix(1_700_000_000, 0)} }

func (c *handClock) Now() time.Time          { return c.now }
func (c *handClock) advance(d time.Duration) { c.now = c.now.Add(d) }

func entity(user, client string) meta.QuotaEntity {
	name := func(s string) meta.QuotaName {
		switch s {
		case "":
			return meta.QuotaName{}
		case "*":
			return meta.QuotaName{Kind: meta.DefaultName}
		}
		return meta.QuotaName{Kind: meta.Named, Name: s}
	}
	return meta.QuotaEntity{User: name(user), ClientID: name(client)}
}

// quotasOf are quotas over a set that does not change.
func quotasOf(clock *handClock, set map[meta.QuotaEntity]map[string]float64) *Quotas {
	img := &meta.Image{}
	if set != nil {
		img.ClientQuotas = &meta.Quotas{Values: persistent.MapOf(set)}
	}
	conf := config.Default()
	return New(func() *meta.Image { return img }, func() *config.Broker { return conf }, clock.Now, nil)
}

func client(user, id string) Client { return Client{Principal: "User:" + user, ID: id} }

// Kafka's order of precedence: take the best away, and the next one counts.
func TestQuotaPrecedence(t *testing.T) {
	order := []struct{ user, client string }{{"u", "c"}, {"u", "*"}, {"u", ""}, {"*", "c"}, {"*", "*"}, {"*", ""}, {"", "c"}, {"", "*"}}
	shared := []meterKey{ // by whom: every client of u, every user of c, each for itself
		{user: "uu", client: "cc"},
		{user: "uu", client: "cc"},
		{user: "uu"},
		{user: "uu", client: "cc"},
		{user: "uu", client: "cc"},
		{user: "uu"},
		{client: "cc"},
		{client: "cc"},
	}
	set := map[meta.QuotaEntity]map[string]float64{}
	for i, o := range order {
		set[entity(o.user, o.client)] = map[string]float64{meta.QuotaProducerRate: float64(i + 1)}
	}
	q := quotasOf(newHandClock(), set)
	for i, o := range order {
		limit, key, ok := q.limit(meta.QuotaProducerRate, Client{Principal: "u", ID: "c"})
		key.quota = ""
		if !ok || limit != float64(i+1) || key != shared[i] {
			t.Errorf("%d: %v %+v %v", i, limit, key, ok)
		}
		// One that has other keys only does not count, nor a 0, which older versions stored.
		set[entity(o.user, o.client)] = map[string]float64{meta.QuotaConsumerRate: 1, meta.QuotaProducerRate: 0}
		q = quotasOf(newHandClock(), set)
	}
	if _, _, ok := q.limit(meta.QuotaProducerRate, Client{Principal: "u", ID: "c"}); ok {
		t.Error("there is no quota left")
	}
	// Two clients of a default have one each.
	set[entity("", "*")] = map[string]float64{meta.QuotaProducerRate: 1}
	q = quotasOf(newHandClock(), set)
	_, a, _ := q.limit(meta.QuotaProducerRate, Client{Principal: "u", ID: "a"})
	_, b, _ := q.limit(meta.QuotaProducerRate, Client{Principal: "u", ID: "b"})
	if a == b {
		t.Error("two clients share a default")
	}
}

// The window is Kafka's: eleven samples of a second, a new client is measured over ten whole ones.
func TestQuotaWindow(t *testing.T) {
	clock := newHandClock()
	q := quotasOf(clock, map[meta.QuotaEntity]map[string]float64{entity("u", ""): {meta.QuotaProducerRate: 100}})
	record := func(n float64) time.Duration { return q.Record(meta.QuotaProducerRate, client("u", "any"), n) }
	if d := record(1000); d != 0 { // 100/s over ten seconds
		t.Error(d)
	}
	if d := record(500); d != 5*time.Second { // 150/s: half over, of ten seconds
		t.Error(d)
	}
	clock.advance(10 * time.Second)
	if d := record(0); d != 5*time.Second {
		t.Error(d)
	}
	clock.advance(time.Second) // the first sample is eleven seconds old
	if d := record(0); d != 0 {
		t.Error(d)
	}
	if d := q.Record(meta.QuotaProducerRate, client("other", "any"), 1e9); d != 0 {
		t.Error("a user without a quota is throttled for", d)
	}
	if d := quotasOf(clock, map[meta.QuotaEntity]map[string]float64{entity("u", ""): {meta.QuotaProducerRate: 0}}).
		Record(meta.QuotaProducerRate, client("u", ""), 1e9); d != 0 {
		t.Error("a quota of 0, which only older versions took, holds the client up for", d)
	}
}

// Whoever waits for as long as it is told gets at most twice its quota in the long run: as in Kafka, every window forgives a
// burst of ten seconds' worth.
func TestQuotaInTheLongRun(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.Float64Range(1, 1e6).Draw(t, "limit")
		clock := newHandClock()
		q := quotasOf(clock, map[meta.QuotaEntity]map[string]float64{entity("", "c"): {meta.QuotaProducerRate: limit}})
		begin := clock.Now()
		sum, largest := 0.0, 0.0
		for range rapid.IntRange(1, 200).Draw(t, "requests") {
			n := limit * rapid.Float64Range(0, 30).Draw(t, "seconds' worth")
			sum, largest = sum+n, max(largest, n)
			clock.advance(q.Record(meta.QuotaProducerRate, client("u", "c"), n))
			if got := clock.Now().Sub(begin).Seconds(); sum > 2*limit*(got+11)+2*largest {
				t.Fatalf("%.0f in %.1f s at %.0f/s", sum, got, limit)
			}
		}
		if q.Len() != 1 {
			t.Fatal(q.Len())
		}
	})
}

func TestFetchQuota(t *testing.T) {
	clock := newHandClock()
	q := quotasOf(clock, map[meta.QuotaEntity]map[string]float64{entity("u", ""): {meta.QuotaConsumerRate: 100}})
	r := client("u", "c")
	if got := q.FetchBytes(r, 1<<20); got != 1000 {
		t.Error(got)
	}
	if send, d := q.RecordFetch(r, 900); !send || d != 0 {
		t.Error(send, d)
	}
	if got := q.FetchBytes(r, 1<<20); got != 100 {
		t.Errorf("%d bytes beside 900", got)
	}
	for range 3 { // what is not sent does not count
		if send, d := q.RecordFetch(r, 200); send || d != time.Second {
			t.Error(send, d)
		}
	}
	if send, d := q.RecordFetch(r, 100); !send || d != 0 {
		t.Error(send, d)
	}
	clock.advance(11 * time.Second)
	// One batch that is larger than the whole quota gets through, and is paid for.
	if send, d := q.RecordFetch(r, 5000); !send || d != 40*time.Second {
		t.Error(send, d)
	}
	if send, _ := q.RecordFetch(r, 1); send {
		t.Error("more at once")
	}
}

func TestMutationQuota(t *testing.T) {
	clock := newHandClock()
	q := quotasOf(clock, map[meta.QuotaEntity]map[string]float64{entity("u", ""): {meta.QuotaMutationRate: 2}})
	r := client("u", "c")
	c := q.Mutations(r, true) // a bucket of 2/s over 11 s
	if !c.Take(20) || !c.Take(12) || c.Take(1) || c.Throttle() != 5*time.Second {
		t.Error(c.m.tokens, c.Throttle())
	}
	clock.advance(4 * time.Second)
	if c := q.Mutations(r, true); c.Take(1) || c.Throttle() != time.Second {
		t.Error(c.m.tokens)
	}
	clock.advance(time.Second)
	if c := q.Mutations(r, true); !c.Take(1) || c.Throttle() != 0 {
		t.Error(c.m.tokens)
	}
	// An old client gets everything, and waits.
	if c := q.Mutations(r, false); !c.Take(9) || c.Throttle() != 5*time.Second {
		t.Error(c.m.tokens, c.Throttle())
	}
	if c := new(Mutations); !c.Take(1000) || c.Throttle() != 0 {
		t.Error("the zero value has a limit")
	}
}

// The bookkeeping is bounded, and those that are busy stay as long as there is room.
func TestMetersAreBounded(t *testing.T) {
	clock := newHandClock()
	q := quotasOf(clock, map[meta.QuotaEntity]map[string]float64{entity("", "*"): {meta.QuotaProducerRate: 1}})
	for i := range maxMeters {
		q.Record(meta.QuotaProducerRate, client("u", fmt.Sprint("idle", i)), 1)
	}
	clock.advance(20 * time.Second)
	q.Record(meta.QuotaProducerRate, client("u", "idle0"), 1000)
	q.Record(meta.QuotaProducerRate, client("u", "one more"), 1)
	if q.Len() != 2 {
		t.Error(q.Len())
	}
	if d := q.Record(meta.QuotaProducerRate, client("u", "idle0"), 0); d == 0 {
		t.Error("a busy client was forgotten")
	}
	for i := range maxMeters + 10 {
		q.Record(meta.QuotaProducerRate, client("u", fmt.Sprint("busy", i)), 1000)
	}
	if q.Len() > maxMeters {
		t.Error(q.Len())
	}
}

// Without quotas a request is not measured: no allocation, some nanoseconds.
func BenchmarkNoQuotas(b *testing.B) {
	q := quotasOf(newHandClock(), nil)
	r := client("u", "c")
	b.ReportAllocs()
	for b.Loop() {
		if q.Record(meta.QuotaProducerRate, r, 100) != 0 {
			b.Fatal("throttled")
		}
	}
}

func BenchmarkQuota(b *testing.B) {
	q := quotasOf(newHandClock(), map[meta.QuotaEntity]map[string]float64{entity("", "*"): {meta.QuotaProducerRate: 1e18}})
	r := client("u", "c")
	b.ReportAllocs()
	for b.Loop() {
		if q.Record(meta.QuotaProducerRate, r, 1) != 0 {
			b.Fatal("throttled")
		}
	}
}
