package inspect

import (
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
)

// transition is the effect of one log entry on a message. The message may have passed through other states in between.
type transition struct {
	time     int64
	from, to ledger.Location
	cause    ledger.Command
	state    *ledger.Ledger // after the entry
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

// appendEvents appends the events for leaving the old state and for entering the new one.
func appendEvents(events []api.TraceEvent, m transition) []api.TraceEvent {
	for _, e := range []api.TraceEvent{m.leaving(), m.arriving()} {
		if e.Time = m.time; e.What != "" {
			events = append(events, e)
		}
	}
	return events
}

func (m *transition) leaving() api.TraceEvent {
	switch m.from.State {
	case ledger.StateAbsent:
		return api.TraceEvent{What: "stored"}
	case ledger.StateUnacked:
		return m.deliveryEnded()
	case ledger.StateDead:
		if m.to.State != ledger.StateSettled {
			return api.TraceEvent{}
		}
		if m.from.Reason == ledger.ReasonForward {
			return api.TraceEvent{What: "forwarded"}
		}
		return api.TraceEvent{What: "settled", Reason: "dead_letter"}
	}
	switch c := &m.cause; {
	case c.Kind == ledger.EndDelay && !c.Discard:
		return api.TraceEvent{What: "ready", Reason: "committed"}
	case c.Kind == ledger.Remove && c.Reason == ledger.ReasonExpired:
		return api.TraceEvent{What: "expired"}
	case c.Kind == 0 && (m.from.State == ledger.StateDelayed || m.from.State == ledger.StateBlocked) &&
		m.to.State != ledger.StateDelayed:
		return api.TraceEvent{What: "ready"}
	}
	return api.TraceEvent{}
}

// deliveryEnded returns the event that ended a delivery.
func (m *transition) deliveryEnded() api.TraceEvent {
	c := &m.cause
	e := api.TraceEvent{What: outcomeEvents[c.Outcome], Consumer: holderOf(m.from.Consumer), Delivery: m.from.Count}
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

func (m *transition) arriving() api.TraceEvent {
	switch to := &m.to; to.State {
	case ledger.StateUnacked:
		e := api.TraceEvent{
			What: "delivered", Consumer: holderOf(to.Consumer), Delivery: to.Count,
			Failures: to.Failures,
		}
		if to.Count > 1 {
			e.What = "repeated"
		}
		return e
	case ledger.StateDelayed:
		switch {
		case to.Due > leader.Undecided:
			return api.TraceEvent{What: "asked", Question: to.Due - leader.Undecided}
		case to.Due == leader.Undecided:
			return api.TraceEvent{What: "waiting", Reason: "decision"}
		case to.Due >= leader.Held:
			return api.TraceEvent{What: "waiting", Reason: "key"}
		}
		return api.TraceEvent{What: "delayed", Until: to.Due}
	case ledger.StateBlocked:
		return api.TraceEvent{What: "waiting", Reason: "key"}
	case ledger.StateDead:
		if to.Reason != ledger.ReasonForward {
			return api.TraceEvent{What: "dead", Reason: deathReasons[to.Reason]}
		}
	case ledger.StateSettled:
		return m.removal()
	}
	return api.TraceEvent{}
}

// removal returns the event for a message that was settled without being acknowledged or dead-lettered.
func (m *transition) removal() api.TraceEvent {
	if m.cause.Kind == ledger.Relocate {
		return api.TraceEvent{What: "copied", Offset: m.cause.Copy}
	}
	c, dropped := &m.cause, ledger.ReasonMaxLength // the ledger enforces this limit without a command
	held := m.from.State == ledger.StateUnacked
	switch {
	case m.from.State == ledger.StateDead, c.Kind == ledger.Settle && c.Outcome == ledger.Acked:
		return api.TraceEvent{}
	case c.Kind == ledger.Admit:
		return api.TraceEvent{What: "removed", Reason: "filtered"}
	case m.from.State == ledger.StateNew && c.Kind == 0 && m.state.Setting(ledger.DedupSize) > 0:
		return api.TraceEvent{What: "removed", Reason: "duplicate"}
	case c.Kind == ledger.EndDelay && c.Discard:
		if m.from.Due >= leader.Undecided {
			// This is a half message that was rolled back, or the message that carried a commit or rollback decision.
			return api.TraceEvent{What: "removed", Reason: "decided"}
		}
		return api.TraceEvent{What: "removed", Reason: "cancelled"}
	case c.Kind == ledger.Remove && c.Reason == ledger.ReasonPurged, c.Kind == ledger.Set && c.Setting == ledger.Start:
		return api.TraceEvent{What: "removed", Reason: "purged"}
	case c.Kind == ledger.Remove:
		dropped = c.Reason
	case c.Kind == ledger.DeadLetterDelayed:
		dropped = ledger.ReasonUnanswered
	case held && c.Outcome == ledger.Rejected:
		dropped = ledger.ReasonRejected
	case held && c.Outcome == ledger.Expired:
		dropped = ledger.ReasonExpired
	case held:
		if limit := m.state.Setting(ledger.DeliveryLimit); limit >= 0 && int64(m.deliveryEnded().Failures) > limit {
			dropped = ledger.ReasonDeliveryLimit
		}
	}
	return api.TraceEvent{What: "dropped", Reason: deathReasons[dropped]}
}
