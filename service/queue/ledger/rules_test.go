package ledger

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

// holds returns what c holds as number:offset/deliveries.
func holds(l *Ledger, c Consumer) string {
	s := ""
	l.EachUnacked(c, 0, func(d Delivery) bool { s += fmt.Sprintf("%d:%d/%d ", d.Number, d.Offset, d.Count); return true })
	return s
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}

// A duplicate of an Attach arrives after the consumer was canceled. If it revived the consumer, messages would be stuck
// there.
func TestRuleQ1LateAttach(t *testing.T) {
	l, s := New(), Session{Broker: 1, Number: 1}
	attach := Command{Kind: Attach, Session: s, Seq: 2, Consumer: 1, Prefetch: 10}
	apply(t, l, Command{Kind: Open, Session: s, Seq: 1}, attach, Command{Kind: Attach, Session: s, Seq: 3, Consumer: 1, Once: true})
	apply(t, l, attach)
	l.Extend(1)
	if l.Ready() != 1 || l.Consumers() != 0 {
		t.Errorf("%d ready, %d consumers", l.Ready(), l.Consumers())
	}
	// An out-of-order command is ignored until the lost one before it arrives.
	apply(t, l, Command{Kind: Attach, Session: s, Seq: 5, Consumer: 2, Prefetch: 10})
	if _, last, _ := l.Session(1); last != 3 || l.Consumers() != 0 {
		t.Errorf("last command %d, %d consumers", last, l.Consumers())
	}
}

// The commands of a broker's previous run arrive after its next run has opened a session.
func TestRuleQ1OldSession(t *testing.T) {
	l, old, s := New(), Session{Broker: 1, Number: 1}, Session{Broker: 1, Number: 2}
	apply(t, l, Command{Kind: Open, Session: s, Seq: 1})
	apply(t, l, Command{Kind: Open, Session: old, Seq: 1}, Command{Kind: Attach, Session: old, Seq: 2, Consumer: 1, Prefetch: 10})
	if number, last, open := l.Session(1); number != 2 || last != 1 || !open || l.Consumers() != 0 {
		t.Errorf("session %d, command %d, open %v, %d consumers", number, last, open, l.Consumers())
	}
	// The leader's detach of the old session does not end the new one.
	apply(t, l, Command{Kind: Detach, Session: old, Outcome: Released})
	if _, _, open := l.Session(1); !open {
		t.Error("the new session has ended")
	}
	// An ended session takes no commands, and cannot be opened again.
	apply(t, l, Command{Kind: Detach, Session: s, Outcome: Released}, Command{Kind: Open, Session: s, Seq: 1}, Command{Kind: Attach, Session: s, Seq: 2, Consumer: 1, Prefetch: 1})
	if l.Consumers() != 0 {
		t.Error("an ended session has a consumer")
	}
}

// C was silent, and D has the message now. C's late nack must not take it from D.
func TestRuleQ2OnlyTheHolderSettles(t *testing.T) {
	l, s, seq := consumers(t, 2, 1)
	c, d := Consumer{s, 1}, Consumer{s, 2}
	l.Extend(1)
	expect(t, "C", holds(l, c), "1:0/1 ")
	apply(t, l, Command{Kind: Settle, Session: s, Consumer: 1, Outcome: Released, Ranges: []Range{{1, 1}}}) // by the leader
	expect(t, "D", holds(l, d), "1:0/2 ")
	for _, o := range []Outcome{Acked, Released, Modified, Rejected} {
		seq++
		apply(t, l, Command{Kind: Settle, Session: s, Seq: seq, Consumer: 1, Outcome: o, Ranges: []Range{{1, 1}}})
		expect(t, "D after C's late word", holds(l, d), "1:0/2 ")
	}
}

// A late ack does not settle a message that a rewind made ready.
func TestRuleQ2AckAfterRewind(t *testing.T) {
	l, s, seq := consumers(t, 1, 2)
	l.Extend(2)
	apply(t, l, Command{Kind: Set, Setting: Start, Value: 0})
	expect(t, "after the rewind", holds(l, Consumer{s, 1}), "3:0/2 4:1/2 ")
	apply(t, l, Command{Kind: Settle, Session: s, Seq: seq + 1, Consumer: 1, Ranges: []Range{{1, 2}}})
	expect(t, "after a late ack", holds(l, Consumer{s, 1}), "3:0/2 4:1/2 ")
	if l.Start() != 0 {
		t.Errorf("start %d", l.Start())
	}
}

// A replica must stop at an unknown command, because replicas that know it would reach a different state.
func TestRuleQ5UnknownCommands(t *testing.T) {
	known, _ := New().AppendFrame(nil, 0, nil)
	for name, frame := range map[string][]byte{
		"a later version": {version + 1, 0},
		"a command":       append(slices.Clip(known), 200),
		"a setting":       append(slices.Clip(known), itemSet, byte(SettingsEnd), 0),
		"a reason":        append(slices.Clip(known), itemRemove, byte(ReasonDeliveryLimit)+1, 0, 0),
		"an outcome":      append(slices.Clip(known), itemSettle+byte(Expired)+1, 1, 2, 0),
		"nothing":         nil,
	} {
		if _, err := New().Apply(frame); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A queue with a consumer is not deleted as unused, and a closed one takes no consumer.
func TestRuleQ11Close(t *testing.T) {
	l, s, seq := consumers(t, 1, 1)
	shut := func(condition int64) bool {
		apply(t, l, Command{Kind: Set, Setting: Closed, Value: condition})
		return l.Closed()
	}
	l.Extend(2)
	if shut(CloseUnused) || shut(CloseEmpty) || shut(CloseUnused|CloseEmpty) {
		t.Error("closed with a consumer, or with a message")
	}
	apply(t, l, Command{Kind: Settle, Session: s, Seq: seq + 1, Consumer: 1, Ranges: []Range{{1, 1}}})
	if !shut(CloseEmpty) { // the consumer has the last message
		t.Error("not closed without a ready message")
	}
	shut(0)
	apply(t, l, Command{Kind: Attach, Session: s, Seq: seq + 2, Consumer: 1, Once: true})
	if !shut(CloseUnused) || !l.HadConsumer() {
		t.Error("not closed without a consumer")
	}
	apply(t, l, Command{Kind: Attach, Session: s, Seq: seq + 3, Consumer: 2, Prefetch: 1}, Command{Kind: Attach, Session: s, Seq: seq + 4, Consumer: 3, Prefetch: 1, Once: true})
	if l.Attached(Consumer{s, 2}) || !errors.Is(l.CheckAttach(false, true), ErrClosed) {
		t.Error("a closed ledger takes consumers")
	}
	if shut(0) || l.CheckAttach(false, false) != nil {
		t.Error("it does not open again")
	}
}

// The lost end of a log may have contained assignments, so after a recovery every message counts as redelivered.
func TestRuleQ12Recovered(t *testing.T) {
	l, s, _ := consumers(t, 1, 1)
	l.Extend(2)
	apply(t, l, Command{Kind: Set, Setting: Recovered})
	if _, _, open := l.Session(1); open || l.Consumers() != 0 {
		t.Error("a session goes on")
	}
	l.Extend(3)
	s.Number++
	apply(t, l, Command{Kind: Open, Session: s, Seq: 1}, Command{Kind: Attach, Session: s, Seq: 2, Consumer: 1, Prefetch: 10})
	expect(t, "deliveries", holds(l, Consumer{s, 1}), "1:0/2 2:1/2 3:2/1 ")
}
