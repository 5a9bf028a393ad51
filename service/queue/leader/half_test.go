package leader_test

import (
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// halfQueue declares the half queue "tx", its target "orders" and its check queue "checks".
func halfQueue(t *testing.T, after, interval, limit int64) *Service {
	t.Helper()
	return declareHalfQueue(t, OneBroker(t, meta.BalsaLevel), after, interval, limit)
}

func declareHalfQueue(t *testing.T, s *Service, after, interval, limit int64) *Service {
	t.Helper()
	DeclareDurable(t, s, "orders", nil)
	DeclareDurable(t, s, "checks", nil)
	DeclareDurable(t, s, "tx", fieldtable.Table{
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
	if err := SendOne(t, s, "", "tx", body, wire.Properties{Headers: headers}); err != nil {
		t.Fatal(err)
	}
}

// A decision counts for the half messages of its transaction that stand before it, and the first decision wins.
func TestHalfMessages(t *testing.T) { testbed.Simulate(t, testHalfMessages) }

func testHalfMessages(t *testing.T) {
	s := halfQueue(t, Never, Never, 15)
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
	if list := GetBodies(t, s, "orders", 3); !slices.Equal(list, []string{"a1", "a2", "b2"}) {
		t.Error(list)
	}
	WantEmpty(t, s, "orders")
	waiting, _, err := s.Peek(LeadershipNamed(t, s, "tx").Key(), leader.PeekLimit{Messages: 10, Bytes: 1 << 20})
	if err != nil || len(waiting) != 2 || string(waiting[0].Message.Body) != "c1" || string(waiting[1].Message.Body) != "d1" {
		t.Errorf("%+v, %v", waiting, err)
	}
	sendHalf(t, s, "c", "rollback")
	sendHalf(t, s, "d", "commit")
	AwaitDrained(t, s, "tx")
	if list := GetBodies(t, s, "orders", 1); list[0] != "d1" {
		t.Error(list)
	}
	WantEmpty(t, s, "orders")
	WantEmpty(t, s, "checks")
	testkit.Until(t, "all are counted", func() bool {
		return s.Counters.Committed.Load() == 4 && s.Counters.RolledBack.Load() == 2 && s.Counters.Forwarded.Load() == 4
	})
}

func TestHalfMessageDiesAfterTheLastQuestion(t *testing.T) {
	testbed.Simulate(t, testHalfMessageDiesAfterTheLastQuestion)
}

func testHalfMessageDiesAfterTheLastQuestion(t *testing.T) {
	s := halfQueue(t, 1, 1, 3)
	sendHalf(t, s, "a", "silent")
	for want := range int64(3) {
		d := GetOne(t, s, "checks", Acked)
		p, _ := wire.ReadProperties(d.Message.Properties)
		if string(d.Message.Body) != "silent" || p.Headers[message.HeaderHalfID] != "a" || p.Headers[message.HeaderHalfQuestion] != want+1 {
			t.Errorf("question %d is %s with %v", want+1, d.Message.Body, p.Headers)
		}
	}
	AwaitDrained(t, s, "tx")
	WantDeadLetter(t, GetOne(t, s, "%DLQ%tx", Acked), "silent", "tx", "unanswered")
	sendHalf(t, s, "a", "commit") // too late
	AwaitDrained(t, s, "tx")
	WantEmpty(t, s, "orders")
	WantEmpty(t, s, "checks")
}

// A committed message whose target was deleted is not lost.
func TestForwardWithoutTarget(t *testing.T) { testbed.Simulate(t, testForwardWithoutTarget) }

func testForwardWithoutTarget(t *testing.T) {
	s := halfQueue(t, Never, Never, 15)
	sendHalf(t, s, "a", "kept")
	if _, err := s.DeleteQueue(t.Context(), "/", "orders", "", false, false); err != nil {
		t.Fatal(err)
	}
	sendHalf(t, s, "a", "commit")
	AwaitDrained(t, s, "tx")
	WantDeadLetter(t, GetOne(t, s, "%DLQ%tx", Acked), "kept", "tx", "unroutable")
}

// Nobody has checked the sender's right to the queues that its header CC names.
func TestForwardIgnoresCC(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "orders", nil)
	DeclareDurable(t, s, "private", nil)
	DeclareDurable(t, s, "later", fieldtable.Table{meta.ForwardExchange: "", meta.ForwardKey: "orders"})
	if err := s.Bind(t.Context(), Binding{VHost: "/", Source: "amq.fanout", Target: "later"}, ""); err != nil {
		t.Fatal(err)
	}
	if err := SendOne(t, s, "amq.fanout", "new", "x", wire.Properties{Headers: fieldtable.Table{"CC": []any{"private"}}}); err != nil {
		t.Fatal(err)
	}
	AwaitDrained(t, s, "later")
	if d := GetOne(t, s, "orders", Acked); d.Message.Exchange != "amq.fanout" || d.Message.RoutingKey != "new" {
		t.Errorf("%+v", d.Message)
	}
	WantEmpty(t, s, "private")
}

func TestForwardingRefusals(t *testing.T) { testbed.Simulate(t, testForwardingRefusals) }

func testForwardingRefusals(t *testing.T) {
	s, ctx := halfQueue(t, Never, Never, 15), t.Context()
	WantRefusal(t, SendOne(t, s, "", "tx", "x", wire.Properties{}), refusal.Invalid, "balsa-half-id")
	wrong := fieldtable.Table{message.HeaderHalfID: "a", message.HeaderHalfDecision: "yes"}
	WantRefusal(t, SendOne(t, s, "", "tx", "x", wire.Properties{Headers: wrong}), refusal.Invalid, "commit or rollback")
	_, _, _, err := s.Get(ctx, "/", "tx", "")
	WantRefusal(t, err, refusal.Invalid, "takes no consumer")
	_, err = s.Consume(ctx, Consume{VHost: "/", Queue: "tx"})
	WantRefusal(t, err, refusal.Invalid, "takes no consumer")
	for words, arguments := range map[string]fieldtable.Table{
		"there is no x-forward-exchange": {meta.HalfCheck: "checks"},
		"names another queue":            {meta.ForwardExchange: ""},
		"does not have it":               {meta.ForwardExchange: "x", "x-message-ttl": int32(5)},
		"one partition":                  {meta.ForwardExchange: "x", meta.HalfCheck: "checks", "x-partitions": int32(2)},
		"cannot be together":             {"x-retries": int32(1), "x-delivery-limit": int32(1)},
		"at character 9":                 {"x-filter-sql": "a = 1 OR"},
	} {
		_, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: "wrong", Durable: true, Arguments: arguments})
		WantRefusal(t, err, refusal.Invalid, words)
	}
}

// afterLastQuestion returns a half queue whose message "a" has had its last question. The test tends the queue.
func afterLastQuestion(t *testing.T) (*Service, *leader.Leadership) {
	t.Helper()
	s := halfQueue(t, 1, 1, 1)
	l := LeadershipNamed(t, s, "tx")
	testkit.Until(t, "the test maintains the queue", l.TakeOverMaintenance)
	sendHalf(t, s, "a", "in time")
	testkit.Until(t, "the last question is counted", func() bool {
		l.MaintainOnce()
		return s.Counters.Checks.Load() == 1
	})
	return s, l
}

// leavesAlive tends a half queue until its message has left. The message must not have died.
func leavesAlive(t *testing.T, l *leader.Leadership) {
	t.Helper()
	s := l.Leaders()
	testkit.Until(t, "the message has left", func() bool {
		l.MaintainOnce()
		return s.Counters.Forwarded.Load()+s.Counters.Unanswered.Load() > 0
	})
	if s.Counters.Unanswered.Load() > 0 {
		t.Error("the message has died")
	}
}

// The commit stands far behind in the log when the time for the last answer is over. The message does not die.
func TestRuleQ20StoredDecisionCounts(t *testing.T) {
	s, l := afterLastQuestion(t)
	var heard Confirms
	other := wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "other", message.HeaderHalfDecision: message.Commit}}
	for range leader.ExamineAtOnce {
		m := &message.Message{RoutingKey: "tx", Properties: other.Append(nil)}
		if _, err := s.Route("/", m, nil, &heard, 0); err != nil {
			t.Fatal(err)
		}
	}
	sendHalf(t, s, "a", "commit")
	leavesAlive(t, l)
}
