package deliveries

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/integration/history"
)

// maxPerKind limits how many violations of each kind are listed.
const maxPerKind = 20

// Check returns all violations. Call it after all messages have been consumed.
func (h *History) Check() []history.Violation {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []history.Violation
	count := map[string]int{}
	add := func(kind string, proof []string, format string, args ...any) {
		if count[kind]++; count[kind] <= maxPerKind {
			out = append(out, history.Violation{Kind: kind, What: fmt.Sprintf(format, args...), Proof: proof})
		}
	}
	for _, d := range h.aliens {
		add("alien", []string{d.String()}, "nobody sent %q", d.value)
	}
	for _, c := range h.consumers {
		if c.over && !c.doubtful {
			add("prefetch", nil, "%s held more messages than its prefetch of %d", c.name, c.prefetch)
		}
	}
	names := slices.SortedFunc(maps.Keys(h.messages), func(a, b id) int {
		return cmp.Or(cmp.Compare(a.publisher, b.publisher), cmp.Compare(a.seq, b.seq))
	})
	type way struct {
		publisher int
		to        *Consumer
	}
	// first holds, for each publisher and consumer, the most recent message that was delivered with redelivered=false.
	first := map[way]id{}
	for _, name := range names {
		m := h.messages[name]
		if m.missing() {
			add("lost", h.proof(name), "%v was confirmed and never delivered", name)
		}
		if len(m.deliveries) > 0 {
			came, older := m.deliveries[0].at, id{name.publisher, name.seq - keys}
			switch before := h.messages[older]; {
			case m.withheld || came < m.committed:
				add("withheld", h.proof(name), "%v came although it was filtered out, or not committed", name)
			case came < min(m.due-clockSlack, h.rightUntil):
				add("early", h.proof(name), "%v came before %.3fs", name, m.due.Seconds())
			case h.style == ByKey && before != nil && before.confirmed > 0 && (before.acked == 0 || came < before.acked):
				add("key", append(h.proof(older), h.proof(name)...), "%v came before %v was acknowledged", name, older)
			}
		}
		if h.style.copies() {
			continue
		}
		fresh, certain := 0, 0
		for _, d := range m.deliveries {
			if d.to.certain(d.number) {
				certain++
			}
			if d.redelivered {
				continue
			}
			fresh++
			w := way{name.publisher, d.to}
			if before, ok := first[w]; ok && h.style.ordered() && h.numberOf(before, d.to) > d.number {
				add("order", append(h.proof(before), h.proof(name)...), "%v was sent before %v and came after it", before, name)
			}
			first[w] = name
		}
		if fresh > 1 {
			add("unflagged", h.proof(name), "%v came %d times with redelivered=false", name, fresh)
		}
		if certain > 1 {
			add("back", h.proof(name), "%v came back after its acknowledgement was committed", name)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(count)) {
		if n := count[kind]; n > maxPerKind {
			out = append(out, history.Violation{Kind: kind, What: fmt.Sprintf("and more of these, %d in all", n)})
		}
	}
	return out
}

// numberOf returns the position of a message's first delivery among all deliveries to the given consumer.
func (h *History) numberOf(name id, to *Consumer) int {
	for _, d := range h.messages[name].deliveries {
		if d.to == to && !d.redelivered {
			return d.number
		}
	}
	return 0
}

// proof describes everything that happened to a message.
func (h *History) proof(name id) []string {
	m := h.messages[name]
	end := "not confirmed"
	if m.confirmed > 0 {
		end = fmt.Sprintf("confirmed at %.3fs", m.confirmed.Seconds())
	}
	out := []string{fmt.Sprintf("%v was sent at %.3fs, %s", name, m.sent.Seconds(), end)}
	for _, d := range m.deliveries {
		out = append(out, d.String())
	}
	return out
}

func (d delivery) String() string {
	end := "not settled"
	switch {
	case d.to.certain(d.number):
		end = "acknowledged, and that was committed"
	case d.to.acked[d.number-1]:
		end = "acknowledged"
	case d.number <= d.to.settled:
		end = "returned"
	}
	return fmt.Sprintf("delivery %d to %s (broker %d) at %.3fs, redelivered=%v, %s", d.number, d.to.name, d.to.broker, d.at.Seconds(), d.redelivered, end)
}
