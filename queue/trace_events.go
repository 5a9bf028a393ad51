package queue

import "github.com/balsa-broker/balsa/queue/ledger"

// Event is one thing that happened to a message. docs/queue-messages.md lists them with their reasons.
type Event struct {
	Time     int64   `json:"time"` // in ms since 1970
	What     string  `json:"event"`
	Reason   string  `json:"reason,omitempty"`
	Consumer *Holder `json:"consumer,omitempty"` // who got the message, or had it
	Delivery uint32  `json:"delivery,omitempty"` // 1 is the first one
	Failures uint32  `json:"failures,omitempty"` // so far
	Until    int64   `json:"until,omitempty"`    // the end of a delay, in ms since 1970
	Question int64   `json:"question,omitempty"` // about a half message: 1 is the first one
	Offset   int64   `json:"offset,omitempty"`   // of the copy that has replaced the message
}

// move is what one entry of the log did to a message. It may have passed other places between the two.
type move struct {
	time     int64
	from, to ledger.Location
	cause    ledger.Command
	book     *ledger.Ledger // behind the entry
}

var (
	outcomeEvents = map[ledger.Outcome]string{
		ledger.Acked: "settled", ledger.Released: "returned", ledger.Modified: "failed", ledger.Rejected: "rejected", ledger.Expired: "expired",
	}
	deathReasons = map[ledger.Reason]string{
		ledger.ReasonRejected: "rejected", ledger.ReasonExpired: "expired", ledger.ReasonMaxLength: "maxlen", ledger.ReasonDeliveryLimit: "delivery_limit",
		ledger.ReasonUnanswered: "unanswered",
	}
)

// appendEvents tells how the message left one place, and how it came to the other.
func appendEvents(events []Event, m move) []Event {
	for _, e := range []Event{m.leaving(), m.arriving()} {
		if e.Time = m.time; e.What != "" {
			events = append(events, e)
		}
	}
	return events
}

func (m *move) leaving() Event {
	switch m.from.State {
	case ledger.StateAbsent:
		return Event{What: "stored"}
	case ledger.StateUnacked:
		return m.deliveryEnded()
	case ledger.StateDead:
		if m.to.State != ledger.StateSettled {
			return Event{}
		}
		if m.from.Reason == ledger.ReasonForward {
			return Event{What: "forwarded"}
		}
		return Event{What: "settled", Reason: "dead_letter"}
	}
	switch c := &m.cause; {
	case c.Kind == ledger.EndDelay && !c.Discard:
		return Event{What: "ready", Reason: "committed"}
	case c.Kind == ledger.Remove && c.Reason == ledger.ReasonExpired:
		return Event{What: "expired"}
	case c.Kind == 0 && (m.from.State == ledger.StateDelayed || m.from.State == ledger.StateBlocked) && m.to.State != ledger.StateDelayed:
		return Event{What: "ready"}
	}
	return Event{}
}

// deliveryEnded tells why a consumer does not hold the message any more.
func (m *move) deliveryEnded() Event {
	c := &m.cause
	e := Event{What: outcomeEvents[c.Outcome], Consumer: holderOf(m.from.Consumer), Delivery: m.from.Count}
	switch {
	case c.Kind == ledger.Settle:
	case c.Kind == ledger.Detach && c.Consumer > 0:
		e.Reason = "consumer_gone"
	case c.Kind == ledger.Detach && c.Outcome == ledger.Released:
		e.Reason = "broker_silent"
	case c.Kind == ledger.Detach, c.Kind == ledger.Open:
		e.What, e.Reason = "failed", "broker_gone"
	default:
		e.What, e.Reason = "returned", "recovery"
	}
	if e.What == "failed" {
		e.Failures = m.from.Failures + 1
	}
	return e
}

func (m *move) arriving() Event {
	switch to := &m.to; to.State {
	case ledger.StateUnacked:
		e := Event{What: "delivered", Consumer: holderOf(to.Consumer), Delivery: to.Count, Failures: to.Failures}
		if to.Count > 1 {
			e.What = "repeated"
		}
		return e
	case ledger.StateDelayed:
		switch {
		case to.Due > undecided:
			return Event{What: "asked", Question: to.Due - undecided}
		case to.Due == undecided:
			return Event{What: "waiting", Reason: "decision"}
		}
		return Event{What: "delayed", Until: to.Due}
	case ledger.StateBlocked:
		return Event{What: "waiting", Reason: "key"}
	case ledger.StateDead:
		if to.Reason != ledger.ReasonForward {
			return Event{What: "dead", Reason: deathReasons[to.Reason]}
		}
	case ledger.StateSettled:
		return m.gone()
	}
	return Event{}
}

// gone tells why a message is settled that no consumer has acknowledged, and that has no dead letter.
func (m *move) gone() Event {
	if m.cause.Kind == ledger.Relocate {
		return Event{What: "copied", Offset: m.cause.Copy}
	}
	c, dropped := &m.cause, ledger.ReasonMaxLength // which needs no command
	held := m.from.State == ledger.StateUnacked
	switch {
	case m.from.State == ledger.StateDead, c.Kind == ledger.Settle && c.Outcome == ledger.Acked:
		return Event{}
	case c.Kind == ledger.Admit:
		return Event{What: "removed", Reason: "filtered"}
	case c.Kind == ledger.EndDelay && c.Discard:
		if m.from.Due >= undecided {
			return Event{What: "removed", Reason: "decided"} // a half message that was rolled back, or a decision
		}
		return Event{What: "removed", Reason: "cancelled"}
	case c.Kind == ledger.Remove && c.Reason == ledger.ReasonPurged, c.Kind == ledger.Set && c.Setting == ledger.Start:
		return Event{What: "removed", Reason: "purged"}
	case c.Kind == ledger.Remove:
		dropped = c.Reason
	case c.Kind == ledger.DeadLetterDelayed:
		dropped = ledger.ReasonUnanswered
	case held && c.Outcome == ledger.Rejected:
		dropped = ledger.ReasonRejected
	case held && c.Outcome == ledger.Expired:
		dropped = ledger.ReasonExpired
	case held:
		if limit := m.book.Setting(ledger.DeliveryLimit); limit >= 0 && int64(m.deliveryEnded().Failures) > limit {
			dropped = ledger.ReasonDeliveryLimit
		}
	}
	return Event{What: "dropped", Reason: deathReasons[dropped]}
}
