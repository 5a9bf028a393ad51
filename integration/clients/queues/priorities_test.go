package queues

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func withPriority(body string, priority uint8) amqp.Publishing {
	return amqp.Publishing{Body: []byte(body), Priority: priority}
}

// The highest priority comes first, and what is above the queue's maximum counts as that.
func TestPriorities(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(amqp.Table{"x-max-priority": 10})
	c.publish("", q, withPriority("1", 1), withPriority("9", 9), withPriority("0", 0), withPriority("200", 200), withPriority("10", 10))
	for _, want := range []string{"200", "10", "9", "1", "0"} {
		testkit.Must(t, c.take(q, want).Ack(false))
	}
}

// While a consumer with a higher priority takes messages, others get none.
func TestConsumerPriorities(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	testkit.Must(t, c.Qos(1, 0, false))
	low, err := c.Consume(q, "low", false, false, false, false, nil)
	testkit.Must(t, err)
	high, err := c.Consume(q, "high", false, false, false, false, amqp.Table{"x-priority": 10})
	testkit.Must(t, err)
	c.publish("", q, bodies("first", "second")...)
	if d := next(t, "a delivery", high); string(d.Body) != "first" {
		t.Errorf("%s", d.Body)
	}
	if d := next(t, "a delivery", low); string(d.Body) != "second" {
		t.Errorf("%s", d.Body)
	}
}

// One consumer gets everything. When it goes, the next one does.
func TestSingleActiveConsumer(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(amqp.Table{"x-single-active-consumer": true})
	testkit.Must(t, c.Qos(1, 0, false))
	first, err := c.Consume(q, "first", false, false, false, false, nil)
	testkit.Must(t, err)
	second, err := c.Consume(q, "second", false, false, false, false, nil)
	testkit.Must(t, err)
	c.publish("", q, bodies("a", "b", "c")...)
	for _, want := range []string{"a", "b"} {
		d := next(t, "a delivery", first)
		if string(d.Body) != want {
			t.Errorf("%s, want %s", d.Body, want)
		}
		if want == "b" {
			testkit.Must(t, c.Cancel("first", false))
		}
		testkit.Must(t, d.Ack(false))
	}
	if d := next(t, "a delivery", second); string(d.Body) != "c" {
		t.Errorf("%s", d.Body)
	}
}

// The leader of a queue dies while messages arrive whose priorities it has not logged yet. The next one goes on.
//
// This test is not parallel: the others use the same brokers.
func TestPrioritiesWhileLeadersDie(t *testing.T) {
	differs(t, "it has no leader that could be killed alone")
	q := connect(t).queue(amqp.Table{"x-max-priority": 3})
	for range 3 {
		leader, other := leaderOf(t, q)
		conn, err := amqp.Dial(url(other))
		testkit.Must(t, err)
		c := open(t, conn, nil)
		testkit.Must(t, c.Confirm(false))
		var want [4][]string
		var sent []*amqp.DeferredConfirmation
		for i := range 3000 {
			priority := uint8(rand.IntN(4))
			body := fmt.Sprintf("%d-%d", priority, i)
			want[3-priority] = append(want[3-priority], body)
			d, err := c.PublishWithDeferredConfirm("", q, false, false, withPriority(body, priority))
			testkit.Must(t, err)
			if sent = append(sent, d); i == 1500 {
				testkit.Must(t, leader.Kill())
			}
		}
		c.confirmed(sent...)
		if info, err := c.QueueDeclarePassive(q, true, false, false, false, nil); err != nil || info.Messages != len(sent) {
			t.Fatalf("%d messages, %v", info.Messages, err)
		}
		testkit.Must(t, c.Qos(100, 0, false))
		messages, err := c.Consume(q, "", false, false, false, false, nil)
		testkit.Must(t, err)
		for i, body := range slices.Concat(want[:]...) {
			d := next(t, "a delivery", messages)
			if string(d.Body) != body || d.Redelivered {
				t.Fatalf("message %d is %q, redelivered %v; want %q", i, d.Body, d.Redelivered, body)
			}
			testkit.Must(t, d.Ack(false))
		}
		testkit.Must(t, conn.Close())
		restart(t, leader)
	}
}

// The leader of a queue dies while delayed messages arrive, and while they wait. None comes early, none is lost, and none comes twice.
//
// This test is not parallel: the others use the same brokers.
func TestDelaysWhileLeadersDie(t *testing.T) {
	differs(t, "it has no leader that could be killed alone")
	q := connect(t).queue(nil) // declared without delays
	victim, other := leaderOf(t, q)
	conn, err := amqp.Dial(url(other))
	testkit.Must(t, err)
	defer conn.Close()
	c := open(t, conn, nil)
	testkit.Must(t, c.Confirm(false))
	const count = 3000
	var sent []*amqp.DeferredConfirmation
	for i := range count {
		d, err := c.PublishWithDeferredConfirm("", q, false, false, amqp.Publishing{
			MessageId: strconv.Itoa(i), Headers: amqp.Table{"balsa-delay": 1 + rand.IntN(10_000)},
		})
		testkit.Must(t, err)
		if sent = append(sent, d); i == count/2 {
			testkit.Must(t, victim.Kill())
		}
	}
	c.confirmed(sent...)
	restart(t, victim)
	came := map[string]bool{}
	messages := c.consume(q, false)
	for len(came) < count {
		d := next(t, fmt.Sprintf("delayed message %d", len(came)), messages)
		if at, _ := d.Headers["balsa-deliver-at"].(int64); at == 0 || time.Now().UnixMilli() < at {
			t.Fatalf("message %s came before %d", d.MessageId, at)
		}
		if came[d.MessageId] {
			t.Fatalf("message %s came twice, redelivered %v", d.MessageId, d.Redelivered)
		}
		came[d.MessageId] = true
		testkit.Must(t, d.Ack(false))
		if len(came) == count/2 {
			if victim, _ = leaderOf(t, q); url(victim) != url(other) { // the client stays connected
				testkit.Must(t, victim.Kill())
				defer restart(t, victim)
			}
		}
	}
}

// leaderOf returns the broker that leads a queue, and another one.
func leaderOf(t *testing.T, queue string) (leader, other *harness.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	id, err := shared.cluster.Leader(ctx, queue, 0)
	testkit.Must(t, err)
	for _, n := range shared.cluster.Nodes {
		if int32(n.ID) == id {
			leader = n
		} else {
			other = n
		}
	}
	return leader, other
}
