package deadletter

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// die makes the letter of m, as it comes out of the queue that gets it.
func die(t *testing.T, m message.Message, d Death) (*Letter, wire.Properties) {
	t.Helper()
	l, err := New(&m, d)
	if err != nil {
		t.Fatal(err)
	}
	p, err := wire.ReadProperties(l.Message.Properties)
	if err != nil {
		t.Fatal(err)
	}
	return l, p
}

func shown(p wire.Properties) (s string) {
	deaths, _ := p.Headers["x-death"].([]any)
	for _, d := range deaths {
		t := d.(fieldtable.Table)
		s += fmt.Sprintf("%v %v %v; ", t["queue"], t["reason"], t["count"])
	}
	return s
}

// A message goes round between a queue whose consumer rejects it and a queue in which it waits for the next try.
func TestDeathsAreCounted(t *testing.T) {
	properties := wire.Properties{Expiration: "60000", Headers: fieldtable.Table{"mine": "kept", "CC": []any{"copy"}}}
	m := message.Message{Exchange: "orders", RoutingKey: "eu", Properties: properties.Append(nil), Body: []byte("m")}
	at := time.Unix(1_700_000_000, 0).UTC()
	for round := 1; round <= 3; round++ {
		l, p := die(t, m, Death{Queue: "work", Reason: ledger.ReasonRejected, Time: at, Exchange: "retry"})
		want := fmt.Sprintf("work rejected %d; ", round)
		if round > 1 {
			want += fmt.Sprintf("wait expired %d; ", round-1)
		}
		if shown(p) != want || p.Expiration != "" || p.Headers["mine"] != "kept" || l.Message.Exchange != "retry" || l.Message.RoutingKey != "eu" || string(l.Message.Body) != "m" {
			t.Errorf("round %d: x-death %s, want %s; %+v", round, shown(p), want, p)
		}
		if l.Cycles("wait") || l.Cycles("work") {
			t.Error("a client rejected it, so it may go round")
		}
		l, p = die(t, l.Message, Death{Queue: "wait", Reason: ledger.ReasonExpired, Time: at.Add(time.Hour), Exchange: ""})
		if want := fmt.Sprintf("wait expired %d; work rejected %d; ", round, round); shown(p) != want {
			t.Errorf("round %d: x-death %s, want %s", round, shown(p), want)
		}
		if l.Cycles("work") {
			t.Error("the rejection lies in the cycle")
		}
		first := fieldtable.Table{
			"queue": "work", "reason": "rejected", "count": int64(round), "time": at, "exchange": "orders", "routing-keys": []any{"eu", "copy"},
			"original-expiration": "60000",
		}
		if got := p.Headers["x-death"].([]any)[1]; !reflect.DeepEqual(got, first) {
			t.Errorf("the first death is %v, want %v", got, first)
		}
		for header, want := range map[string]string{
			"x-first-death-queue": "work", "x-first-death-reason": "rejected", "x-first-death-exchange": "orders",
			"x-last-death-queue": "wait", "x-last-death-reason": "expired", "x-last-death-exchange": "retry",
		} {
			if p.Headers[header] != want {
				t.Errorf("%s is %v, want %s", header, p.Headers[header], want)
			}
		}
		m = l.Message
	}
}

func TestCycles(t *testing.T) {
	l, _ := die(t, message.Message{}, Death{Queue: "a", Reason: ledger.ReasonExpired})
	if !l.Cycles("a") || l.Cycles("b") {
		t.Error("only back to a it would go round")
	}
	l, _ = die(t, l.Message, Death{Queue: "b", Reason: ledger.ReasonMaxLength})
	if !l.Cycles("a") || !l.Cycles("b") || l.Cycles("c") {
		t.Error("back to a or b it would go round")
	}
	l, _ = die(t, l.Message, Death{Queue: "c", Reason: ledger.ReasonRejected})
	l, _ = die(t, l.Message, Death{Queue: "d", Reason: ledger.ReasonDeliveryLimit})
	if l.Cycles("a") || l.Cycles("c") || !l.Cycles("d") {
		t.Error("c rejected it, so only d is in a cycle without a client")
	}
}

// A client that publishes a letter again, with all its headers, publishes a new message.
func TestHistoryOfClientsDoesNotCount(t *testing.T) {
	l, _ := die(t, message.Message{}, Death{Queue: "a", Reason: ledger.ReasonExpired})
	copied := l.Message
	copied.Letter = false
	l, p := die(t, copied, Death{Queue: "b", Reason: ledger.ReasonExpired})
	if shown(p) != "b expired 1; " || p.Headers["x-first-death-queue"] != "b" || l.Cycles("a") {
		t.Errorf("x-death %s, headers %v", shown(p), p.Headers)
	}
}

// Without a dead-letter key all keys of the message count again, those in CC and BCC too. With one only that counts.
func TestKeysOfLetters(t *testing.T) {
	properties := wire.Properties{Headers: fieldtable.Table{"CC": []any{"cc"}}}
	m := message.Message{RoutingKey: "key", Properties: properties.Append(nil), BCC: []any{"bcc"}}
	l, p := die(t, m, Death{})
	if l.Message.RoutingKey != "key" || p.Headers["CC"] == nil || !reflect.DeepEqual(p.Headers["BCC"], m.BCC) {
		t.Errorf("key %s, headers %v", l.Message.RoutingKey, p.Headers)
	}
	dead := ""
	l, p = die(t, m, Death{Key: &dead})
	if l.Message.RoutingKey != "" || p.Headers["CC"] != nil || p.Headers["BCC"] != nil {
		t.Errorf("key %s, headers %v", l.Message.RoutingKey, p.Headers)
	}
}

func FuzzNew(f *testing.F) {
	l, err := New(&message.Message{}, Death{Queue: "a", Reason: ledger.ReasonExpired})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(l.Message.Properties)
	odd := wire.Properties{Headers: fieldtable.Table{"x-death": []any{"text", fieldtable.Table{"queue": "a", "reason": "expired", "count": "many"}}}}
	f.Add(odd.Append(nil))
	f.Fuzz(func(t *testing.T, properties []byte) {
		l, err := New(&message.Message{Properties: properties, Letter: true}, Death{Queue: "a", Reason: ledger.ReasonExpired})
		if err != nil {
			return
		}
		if _, err := wire.ReadProperties(l.Message.Properties); err != nil || !l.Cycles("a") {
			t.Fatalf("cycles %v, %v", l.Cycles("a"), err)
		}
	})
}

// A Kafka client can write a message whose properties have a header BCC. With a routing key of its own, the letter goes to no other queue.
func TestLettersDropForgedKeys(t *testing.T) {
	properties := wire.Properties{Headers: fieldtable.Table{"CC": []any{"secret"}, "BCC": []any{"secret"}}}
	m := message.Message{RoutingKey: "work", Properties: properties.Append(nil)}
	_, p := die(t, m, Death{Queue: "work", Reason: ledger.ReasonRejected, Time: time.Unix(1, 0), Key: new("dead")})
	if p.Headers["CC"] != nil || p.Headers["BCC"] != nil {
		t.Errorf("the letter keeps routing keys: %v", p.Headers)
	}
}
