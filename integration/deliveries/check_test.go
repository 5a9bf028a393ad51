package deliveries

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/history"
)

// sound is a history without faults: publisher 1 has sent eight messages. "a", with a prefetch of 2, got the first six and acknowledged them.
// "b" got the others, returned the first of them, and got it again.
func sound() (h *History, a, b *Consumer) {
	h = New(Plain)
	a, b = h.Consumer("a", 1, 2), h.Consumer("b", 2, 10)
	for seq := range 8 {
		h.Sent(1, seq)
		h.Confirmed(1, seq)
	}
	for seq := range 6 {
		a.Delivered(value(seq), false)
		a.Acked(1)
	}
	b.Delivered(value(6), false)
	b.Delivered(value(7), false)
	b.Returned(1)
	b.Acked(1)
	b.Delivered(value(6), true)
	b.Acked(1)
	return h, a, b
}

func value(seq int) []byte { return history.Value(1, seq, 30) }

func TestWrongHistoriesAreFound(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(h *History, a, b *Consumer)
		kind   string
		proof  string
	}{
		{"a confirmed message never comes", func(h *History, _, _ *Consumer) {
			h.Sent(2, 0)
			h.Confirmed(2, 0)
		}, "lost", "2:0 was sent"},
		{"a message comes back after its ack", func(_ *History, _, b *Consumer) {
			b.Delivered(value(0), true)
			b.Acked(1)
			b.Closed()
		}, "back", "delivery 1 to a (broker 1)"},
		{"the prefetch proves both acks", func(h *History, _, b *Consumer) {
			b.Delivered(value(0), true)
			b.Acked(1)
			for seq := range 10 {
				h.Sent(3, seq)
				b.Delivered(history.Value(3, seq, 30), false)
				b.Acked(1)
			}
		}, "back", "delivery 4 to b (broker 2)"},
		{"a message comes twice as new", func(_ *History, _, b *Consumer) { b.Delivered(value(5), false) }, "unflagged", "delivery 6 to a"},
		{"a message is stored twice", func(_ *History, a, _ *Consumer) { a.Delivered(value(5), false) }, "unflagged", "delivery 7 to a"},
		{"messages change places", func(h *History, _, b *Consumer) {
			h.Sent(3, 0)
			h.Sent(3, 1)
			b.Delivered(history.Value(3, 1, 30), false)
			b.Delivered(history.Value(3, 0, 30), false)
		}, "order", "3:1 was sent"},
		{"a message is damaged", func(_ *History, _, b *Consumer) { b.Delivered([]byte("1:0:xxy"), true) }, "alien", "to b"},
		{"a message was never sent", func(_ *History, _, b *Consumer) { b.Delivered(value(8), false) }, "alien", "to b"},
		{"more than the prefetch", func(h *History, a, _ *Consumer) {
			for seq := range 3 {
				h.Sent(3, seq)
				a.Delivered(history.Value(3, seq, 30), false)
			}
		}, "prefetch", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, a, b := sound()
			c.change(h, a, b)
			found := h.Check()
			for _, v := range found {
				if v.Kind == c.kind && strings.Contains(strings.Join(v.Proof, "\n"), c.proof) {
					return
				}
			}
			t.Fatalf("want %s proved by %q in:\n%v", c.kind, c.proof, found)
		})
	}
}

func TestAllowedHistoriesPass(t *testing.T) {
	for name, change := range map[string]func(h *History, a, b *Consumer){
		"nothing more":                         func(*History, *Consumer, *Consumer) {},
		"an unconfirmed message is lost":       func(h *History, _, _ *Consumer) { h.Sent(2, 0) },
		"an unconfirmed message comes":         func(h *History, _, b *Consumer) { h.Sent(2, 0); b.Delivered(history.Value(2, 0, 30), false) },
		"its first delivery reached nobody":    func(h *History, _, b *Consumer) { h.Sent(2, 0); b.Delivered(history.Value(2, 0, 30), true) },
		"the ack died with its broker":         func(_ *History, _, b *Consumer) { b.Delivered(value(5), true); b.Acked(1); b.Closed() },
		"a returned message is out of order":   func(_ *History, a, _ *Consumer) { a.Delivered(value(7), true); a.Delivered(value(6), true) },
		"a late delivery of the first attempt": func(h *History, a, b *Consumer) { late(h, a, b) },
	} {
		t.Run(name, func(t *testing.T) {
			h, a, b := sound()
			change(h, a, b)
			if found := h.Check(); len(found) > 0 {
				t.Fatal(found)
			}
		})
	}
}

// late is a message that was on its way to a client whose connection was lost, and was read after another client had it.
func late(h *History, a, b *Consumer) {
	h.Sent(2, 0)
	b.Delivered(history.Value(2, 0, 30), true)
	b.Acked(1)
	b.Closed()
	a.Delivered(history.Value(2, 0, 30), false)
}

// TestSilentBrokers: acknowledgements of consumers whose broker was not heard prove nothing.
func TestSilentBrokers(t *testing.T) {
	h, _, b := sound()
	b.Delivered(value(0), true)
	b.Acked(1)
	b.Closed()
	h.Silent(3)
	if found := h.Check(); len(found) != 1 {
		t.Error(found)
	}
	h.Silent(1)
	if found := h.Check(); len(found) > 0 {
		t.Error(found)
	}
}

// Each style has promises of its own. want is empty for a history that keeps them.
func TestStyles(t *testing.T) {
	for _, c := range []struct {
		name  string
		style Style
		do    func(h *History, send, get func(seq int))
		want  string
	}{
		{"a delayed message comes at once", Priorities, func(h *History, send, get func(int)) {
			send(33)
			h.messages[id{1, 33}].due += time.Hour
			get(33)
		}, "early"},
		{"priorities change the order", Priorities, func(_ *History, send, get func(int)) { send(1); send(2); get(2); get(1) }, ""},
		{"a message overtakes its key", ByKey, func(h *History, send, get func(int)) {
			send(1)
			send(1 + keys)
			h.Consumer("slow", 1, 0).Delivered(value(1), false)
			get(1 + keys)
		}, "key"},
		{"the messages of a key come in turn", ByKey, func(_ *History, send, get func(int)) { send(1); send(1 + keys); get(1); get(1 + keys) }, ""},
		{"a filter lets the wrong one through", Retries, func(_ *History, send, get func(int)) { send(7); get(7) }, "withheld"},
		{"a filter drops what does not match", Retries, func(_ *History, send, _ func(int)) { send(7) }, ""},
		{"a filter drops a match", Retries, func(_ *History, send, _ func(int)) { send(8) }, "lost"},
		{"a message is forwarded twice", Forwarded, func(_ *History, send, get func(int)) { send(1); get(1); get(1) }, ""},
		{"a message comes after its rollback", Half, func(_ *History, send, get func(int)) { send(4); get(4) }, "withheld"},
		{"a committed message never comes", Half, func(_ *History, send, _ func(int)) { send(5) }, "lost"},
		{"a message comes before its commit", Half, func(h *History, _, get func(int)) {
			h.Sent(1, 5)
			get(5)
			h.started = h.started.Add(-time.Second)
			h.Confirmed(1, 5)
		}, "withheld"},
		{"a question rolls back an open transaction", Half, func(h *History, _, _ func(int)) {
			h.Sent(1, 5)
			h.Answer(value(5))
			h.Confirmed(1, 5)
		}, ""},
	} {
		h := New(c.style)
		consumer := h.Consumer("a", 1, 0)
		c.do(h, func(seq int) { h.Sent(1, seq); h.Confirmed(1, seq) }, func(seq int) { consumer.Delivered(value(seq), false); consumer.Acked(1) })
		got := ""
		for _, v := range h.Check() {
			got += v.Kind
		}
		if got != c.want {
			t.Errorf("%s: found %q, want %q", c.name, got, c.want)
		}
	}
}

func TestFindingsAreBounded(t *testing.T) {
	h, _, _ := sound()
	for seq := range 1000 {
		h.Sent(2, seq)
		h.Confirmed(2, seq)
	}
	found := h.Check()
	if len(found) != maxPerKind+1 || !strings.Contains(found[maxPerKind].What, "1000 in all") {
		t.Fatal(len(found), found[len(found)-1])
	}
	if h.Missing() != 1000 {
		t.Error(h.Missing())
	}
}
