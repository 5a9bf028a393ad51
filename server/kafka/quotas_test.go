package kafka

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/persistent"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
)

// handClock is a clock that only advances manually.
type handClock struct {
	mu     sync.Mutex
	now    time.Time
	timers []handTimer
}

type handTimer struct {
	at time.Time
	ch chan time.Time
}

func newHandClock() *handClock { return &handClock{now: time.Unix(1_700_000_000, 0)} }

func (c *handClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *handClock) After(d time.Duration) <-chan time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := handTimer{c.now.Add(d), make(chan time.Time, 1)}
	c.timers = append(c.timers, t)
	return t.ch
}

// waiting returns the number of pending timers.
func (c *handClock) waiting() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.timers)
}

func (c *handClock) advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
	c.timers = slices.DeleteFunc(c.timers, func(t handTimer) bool {
		if t.at.After(c.now) {
			return false
		}
		t.ch <- c.now
		return true
	})
}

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

// quotaServer serves a soloNode with a clock that is moved by hand.
func quotaServer(t *testing.T, set map[meta.QuotaEntity]map[string]float64) (*soloNode, *Server, string, *handClock) {
	clock := newHandClock()
	n := newSolo(t)
	n.change(func(img *meta.Image) { img.ClientQuotas = &meta.Quotas{Values: persistent.MapOf(set)} })
	settings := map[string]string{"log.message.timestamp.after.max.ms": "9223372036854775807"}
	s, addr := startServer(t, n, settings, func(o *testOptions) {
		o.Now, o.After = clock.Now, clock.After
	})
	n.register(addr)
	return n, s, addr, clock
}

// throttles is the counter of a kind of quota.
func throttles(t *testing.T, s *Server, kind string) float64 {
	t.Helper()
	r := prometheus.NewRegistry()
	r.MustRegister(s.m.throttles)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if m.GetLabel()[0].GetValue() == kind {
				return m.GetCounter().GetValue()
			}
		}
	}
	return 0
}

// answered reads responses in the background, so that a test can check that none has arrived.
func answered(c *rawConn, req kmsg.Request, version int16) <-chan kmsg.Response {
	ch := make(chan kmsg.Response, 1)
	go func() {
		br := bufio.NewReader(c.Conn)
		size := make([]byte, 4)
		if _, err := io.ReadFull(br, size); err != nil {
			return
		}
		b := make([]byte, int(size[2])<<8|int(size[3]))
		if _, err := io.ReadFull(br, b); err != nil {
			return
		}
		resp := req.ResponseKind()
		resp.SetVersion(version)
		if resp.ReadFrom(b[4:]) == nil {
			ch <- resp
		}
	}()
	return ch
}

// A producer over its quota gets an immediate response with the throttle time, and its connection is then muted for
// that long.
func TestProduceQuota(t *testing.T) {
	n, s, addr, clock := quotaServer(t, map[meta.QuotaEntity]map[string]float64{entity("ANONYMOUS", "raw"): {meta.QuotaProducerRate: 100}})
	topic := n.topic("t", 1, nil)
	c := dialRaw(t, addr)
	big := produceRequest("t", topic.ID, -1, batchOf(0, string(make([]byte, 2000))))
	resp := c.ask(big, 8).(*kmsg.ProduceResponse)
	if resp.Topics[0].Partitions[0].ErrorCode != 0 || resp.ThrottleMillis < 10_000 || resp.ThrottleMillis > 20_000 {
		t.Fatalf("%+v", resp)
	}
	meta := kmsg.NewPtrMetadataRequest()
	c.send(meta, 5)
	next := answered(c, meta, 5)
	testkit.UntilOK(t, "the expected state", func() error {
		if clock.waiting() == 0 {
			return fmt.Errorf("the connection is not muted")
		}
		return nil
	})
	clock.advance(time.Duration(resp.ThrottleMillis-5) * time.Millisecond)
	select {
	case <-next:
		t.Fatal("answered while it should be muted")
	default:
	}
	clock.advance(10 * time.Millisecond)
	if got := (<-next).(*kmsg.MetadataResponse); got.ThrottleMillis != 0 {
		t.Errorf("%+v", got)
	}
	// Another client has no such quota.
	other := dialRaw(t, addr)
	f := kmsg.NewRequestFormatter(kmsg.FormatterClientID("other"))
	big.SetVersion(8)
	if _, err := other.Write(f.AppendRequest(nil, big, 1)); err != nil {
		t.Fatal(err)
	}
	if resp := other.read(big, 8).(*kmsg.ProduceResponse); resp.ThrottleMillis != 0 {
		t.Errorf("%+v", resp)
	}
	if got := throttles(t, s, throttleProduce); got != 1 {
		t.Error(got)
	}
}

// A throttled producer's in-flight requests are already in the log, so their responses are not delayed. Otherwise they
// would hold the shared request memory, and the client would time out and resend.
func TestThrottledProducerHoldsNoMemory(t *testing.T) {
	n, s, addr, _ := quotaServer(t, map[meta.QuotaEntity]map[string]float64{entity("", "raw"): {meta.QuotaProducerRate: 100}})
	topic := n.topic("quota", 1, nil)
	c := dialRaw(t, addr)
	until := make(chan struct{})
	release := sync.OnceFunc(func() { close(until) })
	t.Cleanup(release) // before the server and its disk are closed
	n.fs.hangs.Store(&hang{name: "quota-0", until: until})
	big := produceRequest("quota", topic.ID, -1, batchOf(0, string(make([]byte, 2000))))
	const sent = 6
	for i := range sent {
		if i == 2 {
			c.send(apiVersionsRequest(), 3) // another request between them
			continue
		}
		c.send(big, 8)
	}
	testkit.UntilOK(t, "the expected state", func() error {
		if n := inFlight(s); n != sent { // 0 before the connection is accepted
			return fmt.Errorf("%d requests were read", n)
		}
		return nil
	})
	release()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute)) // the clock of the quotas stands still
	for i := range sent {
		if i == 2 {
			c.read(apiVersionsRequest(), 3)
			continue
		}
		if got := c.read(big, 8).(*kmsg.ProduceResponse); got.ThrottleMillis == 0 || got.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Errorf("%+v", got)
		}
	}
	testkit.UntilOK(t, "the expected state", func() error {
		if s.produceBudget.Used() != 0 {
			return errors.New("a throttled client holds memory")
		}
		return nil
	})
}

// Produce requests that wait for a majority or a disk exhaust only their own memory budget, and block no other
// requests.
func TestStuckProducesHoldUpNobodyElse(t *testing.T) {
	n, s, addr := startSolo(t, map[string]string{"queued.max.request.bytes": "200000", "socket.request.max.bytes": "100000", "message.max.bytes": "90000"})
	topic := n.topic("stuck", 1, nil)
	until := make(chan struct{})
	release := sync.OnceFunc(func() { close(until) })
	t.Cleanup(release)
	n.fs.hangs.Store(&hang{name: "stuck-0", until: until})
	for range 5 {
		dialRaw(t, addr).send(produceRequest("stuck", topic.ID, -1, batchOf(0, string(make([]byte, 80_000)))), 8)
	}
	testkit.UntilOK(t, "the expected state", func() error {
		if !s.produceBudget.Full() {
			return errors.New("there is room for more")
		}
		return nil
	})
	c := dialRaw(t, addr)
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	c.ask(kmsg.NewPtrMetadataRequest(), 4)
}

// Neither a throttled nor a held connection delays the server's shutdown.
func TestThrottledConnectionsEnd(t *testing.T) {
	n, s, addr, clock := quotaServer(t, map[meta.QuotaEntity]map[string]float64{entity("*", ""): {meta.QuotaProducerRate: 1}})
	topic := n.topic("t", 1, nil)
	c := dialRaw(t, addr)
	c.ask(produceRequest("t", topic.ID, -1, batchOf(0, "some value")), 8)
	c.send(apiVersionsRequest(), 3)
	testkit.UntilOK(t, "the expected state", func() error {
		if clock.waiting() == 0 {
			return fmt.Errorf("not muted")
		}
		return nil
	})
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func TestConsumeQuota(t *testing.T) {
	n, s, addr, clock := quotaServer(t, map[meta.QuotaEntity]map[string]float64{entity("", "raw"): {meta.QuotaConsumerRate: 100}})
	topic := n.topic("t", 1, nil)
	c := dialRaw(t, addr)
	c.produce(topic, 0, string(make([]byte, 2000)))
	c.produce(topic, 0, string(make([]byte, 2000)))
	fetch := func(offset int64) *kmsg.FetchResponse {
		return c.ask(fetchOf("t", topic.ID, offset, 0), 11).(*kmsg.FetchResponse)
	}
	first := fetch(0)
	if first.ThrottleMillis < 10_000 || len(first.Topics) != 1 || len(first.Topics[0].Partitions[0].RecordBatches) < 2000 {
		t.Fatalf("one batch, larger than the quota: %d ms, %d topics", first.ThrottleMillis, len(first.Topics))
	}
	clock.advance(time.Second) // too soon: another connection of this client gets nothing
	d := dialRaw(t, addr)
	d.send(fetchOf("t", topic.ID, 1, 0), 11)
	if got := d.read(kmsg.NewPtrFetchRequest(), 11).(*kmsg.FetchResponse); got.ThrottleMillis == 0 || len(got.Topics) != 0 || got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	// Clients ignore the session of an empty response, so none is kept.
	full := fetchOf("t", topic.ID, 1, 0)
	full.SessionEpoch = 0
	e := dialRaw(t, addr)
	if got := e.ask(full, 11).(*kmsg.FetchResponse); got.ThrottleMillis == 0 || got.SessionID != 0 || s.sessions.len() != 0 {
		t.Errorf("%+v, %d sessions", got, s.sessions.len())
	}
	clock.advance(time.Minute)
	if got := fetch(1); len(got.Topics) != 1 || len(got.Topics[0].Partitions[0].RecordBatches) < 2000 {
		t.Fatalf("%+v", got)
	}
	if throttles(t, s, throttleFetch) < 2 {
		t.Error("not counted")
	}
}

func TestRequestQuota(t *testing.T) {
	_, _, addr, clock := quotaServer(t, map[meta.QuotaEntity]map[string]float64{entity("", "raw"): {meta.QuotaRequestPercent: math.SmallestNonzeroFloat64}})
	c := dialRaw(t, addr)
	got := c.ask(apiVersionsRequest(), 3).(*kmsg.ApiVersionsResponse)
	if got.ThrottleMillis != 1000 { // one sample at most
		t.Fatal(got.ThrottleMillis)
	}
	clock.advance(time.Second)
	c.ask(apiVersionsRequest(), 3)
}

func TestConnectionQuota(t *testing.T) {
	ip := meta.QuotaEntity{IP: meta.QuotaName{Kind: meta.Named, Name: "127.0.0.1"}}
	_, s, addr, clock := quotaServer(t, map[meta.QuotaEntity]map[string]float64{ip: {meta.QuotaConnectionRate: 1}})
	for range 10 {
		dialRaw(t, addr).ask(apiVersionsRequest(), 3)
	}
	// The eleventh within a window is held for a while, and then closed.
	over := dialRaw(t, addr)
	testkit.UntilOK(t, "the expected state", func() error {
		if clock.waiting() == 0 {
			return fmt.Errorf("not waiting")
		}
		return nil
	})
	clock.advance(11 * time.Second)
	over.closed()
	dialRaw(t, addr).ask(apiVersionsRequest(), 3)
	if got := throttles(t, s, throttleConnection); got != 1 {
		t.Errorf("%v connections were throttled, want 1", got)
	}
}

func TestTopicsUnderAMutationQuota(t *testing.T) {
	n := newMetaNode(1, 2).featured(t)
	s := adminServer(t, n, nil)
	// 10/11 per second over 11 seconds: a bucket of 10.
	alterQuotas(t, s, false, quotaEntry([]part{{entityUser, ""}}, meta.QuotaMutationRate, 10.0/11))
	ask := func(version int16, names ...string) *kmsg.CreateTopicsResponse {
		req := kmsg.NewPtrCreateTopicsRequest()
		for _, name := range names {
			req.Topics = append(req.Topics, newTopic(name, 9, 1))
		}
		return call[*kmsg.CreateTopicsResponse](t, s, req, version)
	}
	over := protocol.ThrottlingQuotaExceeded
	got := ask(7, "a", "b", "c")
	if got.Topics[0].ErrorCode != 0 || got.Topics[1].ErrorCode != 0 || got.Topics[2].ErrorCode != over || text(got.Topics[2].ErrorMessage) == "" {
		t.Errorf("%+v", got.Topics)
	}
	if n.img.Topic("c") != nil || n.img.Topic("b") == nil {
		t.Error("what was refused was created")
	}
	if got := ask(5, "c"); got.Topics[0].ErrorCode != 0 { // an older client is only throttled
		t.Errorf("%+v", got.Topics)
	}
	del := kmsg.NewPtrDeleteTopicsRequest()
	dt := kmsg.NewDeleteTopicsRequestTopic()
	dt.Topic = new("a")
	del.Topics = append(del.Topics, dt)
	if got := call[*kmsg.DeleteTopicsResponse](t, s, del, 6); got.Topics[0].ErrorCode != over || n.img.Topic("a") == nil {
		t.Errorf("%+v", got)
	}
	grow := kmsg.NewPtrCreatePartitionsRequest()
	gt := kmsg.NewCreatePartitionsRequestTopic()
	gt.Topic, gt.Count = "a", 12
	grow.Topics = append(grow.Topics, gt)
	if got := call[*kmsg.CreatePartitionsResponse](t, s, grow, 3); got.Topics[0].ErrorCode != over {
		t.Errorf("%+v", got)
	}
	if got := call[*kmsg.CreatePartitionsResponse](t, s, grow, 2); got.Topics[0].ErrorCode != 0 {
		t.Errorf("%+v", got)
	}
}
