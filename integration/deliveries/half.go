package deliveries

import (
	"github.com/balsa-broker/balsa/integration/history"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// With the style Half the history is also the database of the sender. The sender ends a transaction when its half message is confirmed. It
// rolls back a transaction that is still open when the broker asks about it.

// Decisions has the properties of the decisions that the sender is to publish. Some transactions have none: the broker has to ask.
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

// Answer returns the properties of the answer to a question, which has the body of the half message. It returns nil if nobody sent that.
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
