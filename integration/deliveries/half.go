package deliveries

import (
	"github.com/balsa-broker/balsa/integration/history"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// With the style Half, the history also acts as the sender's database. The sender commits or rolls back a transaction
// when the broker confirms its half message. If the broker asks for the status of a transaction that is still open, the
// sender rolls the transaction back.

// Decisions returns a channel of commit and rollback decisions, encoded as message properties, that the sender must
// publish. Some decisions are left out, so that the broker has to ask for the status of those transactions.
func (h *History) Decisions() <-chan []byte { return h.decisions }

// endLocked ends the transaction of a half message that was confirmed.
func (h *History) endLocked(name id, m *message) {
	if m.ended {
		return
	}
	m.ended = true
	if name.seq%4 != 0 {
		m.withheld, m.committed = false, h.now()
	}
	if name.seq%7 == 0 {
		return
	}
	select {
	case h.decisions <- decision(name, m):
	default:
	}
}

// Answer returns the properties of the answer to a transaction check, which carries the body of the half message. It
// returns nil if no such message was sent.
func (h *History) Answer(body []byte) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	publisher, seq, err := history.Parse(body)
	name := id{publisher, seq}
	m := h.messages[name]
	if err != nil || m == nil {
		return nil
	}
	m.ended = true
	return decision(name, m)
}

func decision(name id, m *message) []byte {
	p := wire.Properties{Headers: wire.Table{"balsa-half-id": name.String(), "balsa-half-decision": "commit"}}
	if m.withheld {
		p.Headers["balsa-half-decision"] = "rollback"
	}
	return p.Append(nil)
}
