package queuetest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/work"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/producer"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

const Never = int64(time.Hour / time.Millisecond)

// Confirms collects the confirms that a publisher receives.
type Confirms struct {
	mu   sync.Mutex
	Errs map[uint64]error
}

func (c *Confirms) Confirmed(tags []uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Errs == nil {
		c.Errs = map[uint64]error{}
	}
	for _, tag := range tags {
		if _, twice := c.Errs[tag]; twice {
			err = fmt.Errorf("message %d was confirmed twice", tag)
		}
		c.Errs[tag] = err
	}
}

func (c *Confirms) Count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.Errs)
}

type ConfirmChan chan error

func (c ConfirmChan) Confirmed(_ []uint64, err error) { c <- err }

// SendOne publishes one message with properties and waits for its confirm.
func SendOne(t *testing.T, s *queue.Service, exchange, key, body string, p wire.Properties) error {
	t.Helper()
	var heard Confirms
	m := &message.Message{Exchange: exchange, RoutingKey: key, Properties: p.Append(nil), Body: []byte(body)}
	routed, err := s.Route("/", m, nil, &heard, 0)
	if err != nil {
		return err
	}
	if !routed {
		t.Fatalf("%s went nowhere", body)
	}
	testkit.Until(t, body+" is confirmed", func() bool { return heard.Count() == 1 })
	return nil
}

// PublishBodies publishes messages to the named queue, and returns when they are confirmed.
func PublishBodies(t *testing.T, s *queue.Service, name, expiration string, bodies ...string) {
	t.Helper()
	var heard Confirms
	properties := wire.Properties{Expiration: expiration}
	for i, body := range bodies {
		m := message.Message{RoutingKey: name, Properties: properties.Append(nil), Body: []byte(body)}
		if routed, err := s.Route("/", &m, nil, &heard, uint64(i)); !routed || err != nil {
			t.Fatal(routed, err)
		}
	}
	testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == len(bodies) })
}

// PublishNumbered publishes one message for each number in [first, last] to a queue. The number is used as the body,
// the message ID and the header "n".
func PublishNumbered(t *testing.T, s *queue.Service, name string, first, last int, expiration string) {
	t.Helper()
	var heard Confirms
	for i := first; i <= last; i++ {
		p := wire.Properties{MessageID: strconv.Itoa(i), Headers: fieldtable.Table{"n": int64(i)}, Expiration: expiration}
		m := &message.Message{RoutingKey: name, Properties: p.Append(nil), Body: []byte(p.MessageID)}
		if routed, err := s.Route("/", m, nil, &heard, uint64(i)); !routed || err != nil {
			t.Fatal(routed, err)
		}
	}
	testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == last-first+1 })
}

func PublishAll(t *testing.T, b *Broker, key meta.PartitionKey, bodies ...[]byte) {
	t.Helper()
	var heard Confirms
	for i, body := range bodies {
		b.Enqueue(key, nil, &message.Message{RoutingKey: "test", Body: body}, &heard, uint64(i))
	}
	testkit.Until(t, "all messages are confirmed", func() bool { return heard.Count() == len(bodies) })
}

// KafkaBatch returns a batch as a Kafka client writes it. It has one record with one header.
func KafkaBatch(body, header, value string) record.Batch {
	var b record.Builder
	b.Add(time.Now().UnixMilli(), nil, []byte(body), record.Header{Key: []byte(header), Value: []byte(value)})
	return b.Build()
}

// TakeOne waits for the next delivery.
func TakeOne(t *testing.T, c queue.Consumer, wake <-chan struct{}) queue.Delivery {
	t.Helper()
	for {
		if list := c.Take(1); len(list) > 0 {
			return list[0]
		}
		select {
		case <-wake:
		case <-time.After(Hangs / 3):
			t.Fatal("no delivery comes")
		}
	}
}

// GetOne waits for the next message of the named queue, and settles it.
func GetOne(t *testing.T, s *queue.Service, name string, o queue.Outcome) (d queue.Delivery) {
	t.Helper()
	testkit.Until(t, "a message comes to "+name, func() bool {
		next, c, _, err := s.Get(t.Context(), "/", name, "")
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

// GetDue takes the next message, and checks its body and that it was not delivered before its due time.
func GetDue(t *testing.T, s *queue.Service, name, body string) queue.Delivery {
	t.Helper()
	d := GetOne(t, s, name, queue.Acked)
	now, _ := s.Clock()
	if string(d.Message.Body) != body || d.Message.StoredDelay(now, true) > now {
		t.Errorf("%s came at %d, want %s", d.Message.Body, now, body)
	}
	return d
}

// GetBodies takes n messages of a queue.
func GetBodies(t *testing.T, s *queue.Service, name string, n int) (list []string) {
	t.Helper()
	for range n {
		list = append(list, string(GetOne(t, s, name, queue.Acked).Message.Body))
	}
	return list
}

func WantEmpty(t *testing.T, s *queue.Service, name string) {
	t.Helper()
	if d, _, _, err := s.Get(t.Context(), "/", name, ""); d != nil || err != nil {
		t.Errorf("%s has %+v, %v", name, d, err)
	}
}

// WantDeadLetter checks the body and the most recent x-death entry of a dead-lettered message.
func WantDeadLetter(t *testing.T, d queue.Delivery, body, name, reason string) {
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
	if got := fmt.Sprintf("%s %v %v", d.Message.Body, last["queue"], last["reason"]); got != body+" "+name+" "+reason {
		t.Errorf("the dead letter is %q, want %s %s %s", got, body, name, reason)
	}
}

// WantRefusal checks that an error is a *refusal.Error of the given kind, whose text contains the given words.
func WantRefusal(t *testing.T, err error, code refusal.Kind, words string) {
	t.Helper()
	var e *refusal.Error
	if !errors.As(err, &e) || e.Kind != code || !strings.Contains(e.Text, words) {
		t.Errorf("%v; want %d with %q", err, code, words)
	}
}

func WantText(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// WantStored checks how many messages a queue has, ready or unacknowledged.
func WantStored(t *testing.T, s *queue.Service, key meta.PartitionKey, want int64) {
	t.Helper()
	st, err := s.RPC.Status(t.Context(), key)
	if err != nil || st.Ready+st.Unacked != want {
		t.Fatalf("%d messages are ready and %d unacknowledged, want %d in all: %v", st.Ready, st.Unacked, want, err)
	}
}

func IsEmpty(t *testing.T, b *Broker, key meta.PartitionKey) func() bool {
	return func() bool {
		st, err := b.RPC.Status(t.Context(), key)
		return err == nil && st.Ready+st.Unacked == 0
	}
}

// AwaitDrained waits until every record of a queue is settled.
func AwaitDrained(t *testing.T, s *queue.Service, name string) {
	t.Helper()
	l := LeadershipNamed(t, s, name)
	testkit.Until(t, name+" has settled everything", func() (done bool) {
		l.View(func(state *ledger.Ledger) { done = state.Start() == state.End() })
		return done
	})
}

// AwaitReady waits until a queue has the given number of ready messages and no unacknowledged messages.
func AwaitReady(t *testing.T, s *queue.Service, name string, want int64) {
	t.Helper()
	testkit.Until(t, fmt.Sprintf("%s has %d messages", name, want), func() bool {
		var ready, held int64
		err := s.RPC.EachLedger(t.Context(), s.Node.Image().Queue("/", name), func(st rpc.Status) { ready, held = ready+st.Ready, held+st.Unacked }, rpc.OpStatus)
		return err == nil && ready == want && held == 0
	})
}

// StickyMessages is for the tests of packages that may not import package producer.
const StickyMessages = producer.StickyMessages

// Subscribe adds a consumer to the queue of a partition.
func Subscribe(t testing.TB, b *Broker, key meta.PartitionKey, prefetch int) (queue.Consumer, <-chan struct{}) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Hangs)
	defer cancel()
	name := topology.Name(b.Node.Image().TopicByID(key.Topic))
	return SubscribeAs(ctx, t, b.Service, queue.Consume{Queue: name, Prefetch: prefetch})
}

// SubscribeAs adds a consumer. The channel receives its wake-ups.
func SubscribeAs(ctx context.Context, t testing.TB, s *queue.Service, o queue.Consume) (queue.Consumer, <-chan struct{}) {
	t.Helper()
	wake := make(chan struct{}, 1)
	o.VHost = "/"
	o.Wake = func() {
		work.Signal(wake)
	}
	c, err := s.Consume(ctx, o)
	testkit.Must(t, err)
	return c, wake
}

// CountReady returns the number of ready messages in a queue.
func CountReady(t *testing.T, s *queue.Service, name string) (ready int64, err error) {
	err = s.RPC.EachLedger(t.Context(), s.Node.Image().Queue("/", name), func(st rpc.Status) { ready += st.Ready }, rpc.OpStatus)
	return ready, err
}
