package queue

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

func declareDurable(t *testing.T, s *Service, name string, arguments fieldtable.Table) {
	t.Helper()
	if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: name, Durable: true, Arguments: arguments}); err != nil {
		t.Fatal(err)
	}
}

// halfQueue declares the half queue "tx", its target "orders" and its check queue "checks".
func halfQueue(t *testing.T, after, interval, limit int64) *Service {
	t.Helper()
	return declareHalfQueue(t, oneBroker(t, meta.BalsaLevel), after, interval, limit)
}

func declareHalfQueue(t *testing.T, s *Service, after, interval, limit int64) *Service {
	t.Helper()
	declareDurable(t, s, "orders", nil)
	declareDurable(t, s, "checks", nil)
	declareDurable(t, s, "tx", fieldtable.Table{
		meta.ForwardExchange: "", meta.ForwardKey: "orders", meta.HalfCheck: "checks",
		"x-half-check-after": after, "x-half-check-interval": interval, "x-half-check-limit": limit,
	})
	return s
}

// sendHalf publishes a half message, or a decision if the body is one.
func sendHalf(t *testing.T, s *Service, id, body string) {
	t.Helper()
	headers := fieldtable.Table{message.HeaderHalfID: id}
	if body == message.Commit || body == message.Rollback {
		headers[message.HeaderHalfDecision] = body
	}
	if err := send(t, s, "", "tx", body, wire.Properties{Headers: headers}); err != nil {
		t.Fatal(err)
	}
}

func leadNamed(t *testing.T, s *Service, queue string) (l *lead) {
	t.Helper()
	until(t, queue+" is declared and led", func() bool {
		if topic := s.node.Image().Queue("/", queue); topic != nil {
			l = s.leadOf(meta.PartitionKey{Topic: topic.ID})
		}
		return l != nil
	})
	return l
}

// tendByHand keeps the leader from tending a queue. The test calls tendOnce instead.
func tendByHand(t *testing.T, l *lead) {
	t.Helper()
	until(t, "the test tends the queue by itself", func() bool {
		l.tending.mu.Lock()
		defer l.tending.mu.Unlock()
		idle := !l.tending.running && (!l.half || l.tending.halves != nil)
		l.tending.running = l.tending.running || idle
		return idle
	})
}

// drained waits until every record of a queue is settled.
func drained(t *testing.T, s *Service, queue string) {
	t.Helper()
	l := leadNamed(t, s, queue)
	until(t, queue+" has settled everything", func() (done bool) {
		l.view(func(book *ledger.Ledger) { done = book.Start() == book.End() })
		return done
	})
}

const never = int64(time.Hour / time.Millisecond)

// A decision counts for the half messages of its transaction that stand before it, and the first decision wins.
func TestHalfMessages(t *testing.T) {
	s := halfQueue(t, never, never, 15)
	for _, m := range [][2]string{
		{"a", "a1"},
		{"b", "b1"},
		{"a", "a2"},
		{"c", "commit"},
		{"c", "c1"},
		{"d", "d1"},
		{"b", "rollback"},
		{"b", "commit"},
		{"a", "commit"},
		{"a", "rollback"},
		{"b", "b2"},
		{"b", "commit"},
	} {
		sendHalf(t, s, m[0], m[1])
	}
	if list := bodies(t, s, "orders", 3); !slices.Equal(list, []string{"a1", "a2", "b2"}) {
		t.Error(list)
	}
	lacks(t, s, "orders")
	waiting, _, err := s.Peek(leadNamed(t, s, "tx").key, 10)
	if err != nil || len(waiting) != 2 || string(waiting[0].Message.Body) != "c1" || string(waiting[1].Message.Body) != "d1" {
		t.Errorf("%+v, %v", waiting, err)
	}
	sendHalf(t, s, "c", "rollback")
	sendHalf(t, s, "d", "commit")
	drained(t, s, "tx")
	if list := bodies(t, s, "orders", 1); list[0] != "d1" {
		t.Error(list)
	}
	lacks(t, s, "orders")
	lacks(t, s, "checks")
	until(t, "all are counted", func() bool {
		return s.halves.committed.Load() == 4 && s.halves.rolledBack.Load() == 2 && s.forwarded.Load() == 4
	})
}

func TestHalfMessageDiesAfterTheLastQuestion(t *testing.T) {
	s := halfQueue(t, 1, 1, 3)
	sendHalf(t, s, "a", "silent")
	for want := range int64(3) {
		d := got(t, s, "checks", Done)
		p, _ := wire.ReadProperties(d.Message.Properties)
		if string(d.Message.Body) != "silent" || p.Headers[message.HeaderHalfID] != "a" || p.Headers[message.HeaderHalfQuestion] != want+1 {
			t.Errorf("question %d is %s with %v", want+1, d.Message.Body, p.Headers)
		}
	}
	drained(t, s, "tx")
	died(t, got(t, s, "%DLQ%tx", Done), "silent", "tx", "unanswered")
	sendHalf(t, s, "a", "commit") // too late
	drained(t, s, "tx")
	lacks(t, s, "orders")
	lacks(t, s, "checks")
}

// A committed message whose target was deleted is not lost.
func TestForwardWithoutTarget(t *testing.T) {
	s := halfQueue(t, never, never, 15)
	sendHalf(t, s, "a", "kept")
	if _, err := s.DeleteQueue(t.Context(), "/", "orders", "", false, false); err != nil {
		t.Fatal(err)
	}
	sendHalf(t, s, "a", "commit")
	drained(t, s, "tx")
	died(t, got(t, s, "%DLQ%tx", Done), "kept", "tx", "unroutable")
}

// Nobody has checked the sender's right to the queues that its header CC names.
func TestForwardIgnoresCC(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "orders", nil)
	declareDurable(t, s, "private", nil)
	declareDurable(t, s, "later", fieldtable.Table{meta.ForwardExchange: "", meta.ForwardKey: "orders"})
	if err := s.Bind(t.Context(), Binding{VHost: "/", Source: "amq.fanout", Target: "later"}, ""); err != nil {
		t.Fatal(err)
	}
	if err := send(t, s, "amq.fanout", "new", "x", wire.Properties{Headers: fieldtable.Table{"CC": []any{"private"}}}); err != nil {
		t.Fatal(err)
	}
	drained(t, s, "later")
	if d := got(t, s, "orders", Done); d.Message.Exchange != "amq.fanout" || d.Message.RoutingKey != "new" {
		t.Errorf("%+v", d.Message)
	}
	lacks(t, s, "private")
}

func TestForwardingRefusals(t *testing.T) {
	s, ctx := halfQueue(t, never, never, 15), t.Context()
	refused(t, send(t, s, "", "tx", "x", wire.Properties{}), refusal.Invalid, "balsa-half-id")
	wrong := fieldtable.Table{message.HeaderHalfID: "a", message.HeaderHalfDecision: "yes"}
	refused(t, send(t, s, "", "tx", "x", wire.Properties{Headers: wrong}), refusal.Invalid, "commit or rollback")
	_, _, _, err := s.Get(ctx, "/", "tx", "")
	refused(t, err, refusal.Invalid, "takes no consumer")
	_, err = s.Consume(ctx, Consume{VHost: "/", Queue: "tx"})
	refused(t, err, refusal.Invalid, "takes no consumer")
	for words, arguments := range map[string]fieldtable.Table{
		"there is no x-forward-exchange": {meta.HalfCheck: "checks"},
		"names another queue":            {meta.ForwardExchange: ""},
		"does not have it":               {meta.ForwardExchange: "x", "x-message-ttl": int32(5)},
		"one partition":                  {meta.ForwardExchange: "x", meta.HalfCheck: "checks", "x-partitions": int32(2)},
		"cannot be together":             {"x-retries": int32(1), "x-delivery-limit": int32(1)},
		"at character 9":                 {"x-filter-sql": "a = 1 OR"},
	} {
		_, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: "wrong", Durable: true, Arguments: arguments})
		refused(t, err, refusal.Invalid, words)
	}
}

// A policy for all queues must not drop what waits in a queue that forwards.
func TestForwardingIgnoresLimitsOfPolicies(t *testing.T) {
	l := arguments{
		own:    map[string]any{meta.ForwardExchange: "x"},
		policy: meta.ForwardingPolicy(map[string]any{"expires": int64(1), "max-length-bytes": int64(1), "max-delayed": int64(7)}),
	}.limits()
	if l.expires >= 0 || l.maxBytes >= 0 || l.maxDelayed != 7 {
		t.Errorf("%+v", l)
	}
}

// A leader may fail after any of its commands. The decision must still be in the ledger while one of its half messages is.
func TestRuleQ19DecisionLeavesLast(t *testing.T) {
	x := &halves{byID: map[string][]*half{}}
	x.wait(&half{offset: 1}, "a", time.Time{})
	x.wait(&half{offset: 2, asked: 3}, "a", time.Time{})
	var got []string
	for _, c := range x.decide(&half{offset: 5}, "a", message.Commit) {
		got = append(got, fmt.Sprint(c.First, c.Until-undecided, c.Discard))
	}
	if want := []string{"1 0 false", "2 3 false", "5 0 true"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// afterLastQuestion returns a half queue whose message "a" has had its last question. The test tends the queue.
func afterLastQuestion(t *testing.T) (*Service, *lead) {
	t.Helper()
	s := halfQueue(t, 1, 1, 1)
	l := leadNamed(t, s, "tx")
	tendByHand(t, l)
	sendHalf(t, s, "a", "in time")
	until(t, "the last question is counted", func() bool {
		l.tendOnce()
		return s.halves.questions.Load() == 1
	})
	return s, l
}

// leavesAlive tends a half queue until its message has left. The message must not have died.
func leavesAlive(t *testing.T, l *lead) {
	t.Helper()
	s := l.s
	until(t, "the message has left", func() bool {
		l.tendOnce()
		return s.forwarded.Load()+s.halves.unanswered.Load() > 0
	})
	if s.halves.unanswered.Load() > 0 {
		t.Error("the message has died")
	}
}

// The commit stands far behind in the log when the time for the last answer is over. The message does not die.
func TestRuleQ20StoredDecisionCounts(t *testing.T) {
	s, l := afterLastQuestion(t)
	var heard confirms
	other := wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "other", message.HeaderHalfDecision: message.Commit}}
	for range examineAtOnce {
		if _, err := s.Publish("/", &message.Message{RoutingKey: "tx", Properties: other.Append(nil)}, &heard, 0); err != nil {
			t.Fatal(err)
		}
	}
	sendHalf(t, s, "a", "commit")
	leavesAlive(t, l)
}
