package amqp

import (
	"fmt"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"
)

// basic.qos with global limits all consumers of the channel together, and neither get nor no_ack.
func TestGlobalPrefetch(t *testing.T) {
	_, _, address := start(t)
	ch := open(t, dial(t, address))
	declare(t, ch, "a")
	declare(t, ch, "b")
	if err := ch.Qos(3, 0, true); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		publish(t, ch, "a", "a")
		publish(t, ch, "b", "b")
	}
	a, err := ch.Consume("a", "a", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := ch.Consume("b", "b", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	var got []client.Delivery
	next := func() {
		t.Helper()
		select {
		case d := <-a:
			got = append(got, d)
		case d := <-b:
			got = append(got, d)
		case <-time.After(10 * time.Second):
			t.Fatal("nothing came")
		}
	}
	for range 3 {
		next()
	}
	if _, _, err := ch.Get("b", true); err != nil { // and what was to come before the answer would have come
		t.Fatal(err)
	}
	if len(a)+len(b) > 0 {
		t.Fatal("more than 3 came")
	}
	for n := range 6 {
		if err := got[n].Ack(false); err != nil {
			t.Fatal(err)
		}
		next()
	}
}

// A client may raise the limit while it consumes: Celery does so for each task that waits for its time.
func TestGlobalPrefetchGrows(t *testing.T) {
	_, _, address := start(t)
	ch := open(t, dial(t, address))
	declare(t, ch, "q")
	publish(t, ch, "q", "0", "1", "2")
	if err := ch.Qos(1, 0, true); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		if d := receive(t, deliveries); string(d.Body) != fmt.Sprint(i) {
			t.Errorf("message %d is %q", i, d.Body)
		}
		if err := ch.Qos(i+2, 0, true); err != nil {
			t.Fatal(err)
		}
	}
}

// After basic.cancel nothing comes, and the client can still settle what it has. When the queue cancels a consumer, its client is told.
func TestCancel(t *testing.T) {
	_, m, address := start(t)
	ch := open(t, dial(t, address))
	declare(t, ch, "q")
	publish(t, ch, "q", "0", "1")
	if err := ch.Qos(1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("q", "tag", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	d := receive(t, deliveries)
	if err := ch.Cancel("tag", false); err != nil {
		t.Fatal(err)
	}
	if err := d.Ack(false); err != nil {
		t.Fatal(err)
	}
	if err := ch.Cancel("unknown", false); err != nil {
		t.Fatal(err)
	}
	if d, ok, err := ch.Get("q", true); err != nil || !ok || string(d.Body) != "1" {
		t.Errorf("got %+v, %v, %v", d, ok, err)
	}
	if _, more := <-deliveries; more {
		t.Error("the cancelled consumer got a message")
	}
	cancelled := ch.NotifyCancel(make(chan string, 1))
	if _, err := ch.Consume("q", "again", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDelete("q", false, false, false); err != nil {
		t.Fatal(err)
	}
	if tag := receive(t, cancelled); tag != "again" {
		t.Errorf("%q was cancelled", tag)
	}
	if len(m.queues) != 0 {
		t.Error("the queue is still there")
	}
}

// tx.commit publishes and settles, tx.rollback does neither.
func TestTransactions(t *testing.T) {
	_, _, address := start(t)
	ch, other := open(t, dial(t, address)), open(t, dial(t, address))
	declare(t, ch, "q")
	publish(t, ch, "q", "0")
	if err := ch.Tx(); err != nil {
		t.Fatal(err)
	}
	count := func() int {
		t.Helper()
		q, err := other.QueueDeclarePassive("q", true, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		return q.Messages
	}
	d, ok, err := ch.Get("q", false)
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	for _, end := range []func() error{ch.TxRollback, ch.TxCommit} {
		publish(t, ch, "q", "1", "2")
		if err := d.Ack(false); err != nil {
			t.Fatal(err)
		}
		if n := count(); n != 0 {
			t.Errorf("%d messages before the end", n)
		}
		if err := end(); err != nil {
			t.Fatal(err)
		}
	}
	if n := count(); n != 2 {
		t.Errorf("%d messages after the commit, want 2", n)
	}
	if err := ch.Close(); err != nil {
		t.Fatal(err)
	}
	if n := count(); n != 2 {
		t.Errorf("%d messages after the channel was closed: the ack was lost", n)
	}
}
