// Package deadletter has what the leader of a queue decides by the content of its messages and by the clock: which messages have expired or
// are too many, and what a dead letter says. It needs no I/O. The leader logs the decisions as commands of the ledger.
package deadletter

import (
	"fmt"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
)

// Death tells how a message died, and where its dead letter goes.
type Death struct {
	Queue    string // in which it died
	Reason   ledger.Reason
	Time     time.Time
	Exchange string  // x-dead-letter-exchange
	Key      *string // x-dead-letter-routing-key; nil: the letter keeps the routing keys of the message
}

// Letter is a dead letter, ready to be published.
type Letter struct {
	Message message.Message
	deaths  []any // the header x-death: tables, the latest death first
}

const (
	deathHeader = "x-death"
	ccHeader    = "CC"
	bccHeader   = "BCC"
)

// reasons are the words in x-death. RabbitMQ has the first four.
var reasons = map[ledger.Reason]string{
	ledger.ReasonRejected:      "rejected",
	ledger.ReasonExpired:       "expired",
	ledger.ReasonMaxLength:     "maxlen",
	ledger.ReasonDeliveryLimit: "delivery_limit",
	ledger.ReasonForward:       "unroutable", // nothing takes a message that was to be forwarded
	ledger.ReasonUnanswered:    "unanswered",
}

// New makes the dead letter of m. Its header x-death has one entry for each queue and reason, with a count. The expiration of m moves
// there, so that the letter does not expire again.
func New(m *message.Message, d Death) (*Letter, error) {
	p, err := wire.ReadProperties(m.Properties)
	if err != nil {
		return nil, fmt.Errorf("queue: a dead letter: %w", err)
	}
	if p.Headers == nil {
		p.Headers = wire.Table{}
	}
	reason := reasons[d.Reason]
	l := &Letter{}
	if m.Letter { // otherwise a client made the header up, or copied it from a letter that it publishes as a new message
		l.deaths, _ = p.Headers[deathHeader].([]any)
	}
	if len(l.deaths) == 0 {
		setDeath(p.Headers, "x-first-death-", d.Queue, reason, m.Exchange)
	}
	setDeath(p.Headers, "x-last-death-", d.Queue, reason, m.Exchange)
	l.count(m, &p, d, reason)
	p.Headers[deathHeader] = l.deaths
	p.Expiration = ""
	delete(p.Headers, message.HeaderLetterAt)

	key := m.RoutingKey
	delete(p.Headers, bccHeader) // only a Kafka client that makes up a message of AMQP can have put it there
	if d.Key != nil {
		key = *d.Key
		delete(p.Headers, ccHeader)
	} else if m.BCC != nil {
		p.Headers[bccHeader] = m.BCC
	}
	l.Message = message.Message{Exchange: d.Exchange, RoutingKey: key, Properties: p.Append(nil), Body: m.Body, Letter: true}
	return l, nil
}

// Of returns the letter that a stored message is. If it is none, it has no deaths.
func Of(m *message.Message) *Letter {
	l := &Letter{Message: *m}
	if m.Letter {
		p, _ := wire.ReadProperties(m.Properties) // without headers it has no deaths
		l.deaths, _ = p.Headers[deathHeader].([]any)
	}
	return l
}

func setDeath(headers wire.Table, prefix, queue, reason, exchange string) {
	headers[prefix+"queue"], headers[prefix+"reason"], headers[prefix+"exchange"] = queue, reason, exchange
}

// count moves the entry of this queue and reason to the front, or makes one.
func (l *Letter) count(m *message.Message, p *wire.Properties, d Death, reason string) {
	var entry wire.Table
	others := make([]any, 1, len(l.deaths)+1)
	for _, death := range l.deaths {
		if t, ok := death.(wire.Table); ok && entry == nil && t["queue"] == d.Queue && t["reason"] == reason {
			entry = t
		} else {
			others = append(others, death)
		}
	}
	if entry == nil {
		keys := []any{m.RoutingKey}
		if cc, ok := p.Headers[ccHeader].([]any); ok {
			keys = append(keys, cc...)
		}
		entry = wire.Table{"queue": d.Queue, "reason": reason, "time": d.Time, "exchange": m.Exchange, "routing-keys": keys}
		if p.Expiration != "" {
			entry["original-expiration"] = p.Expiration
		}
	}
	count, _ := entry["count"].(int64)
	entry["count"] = count + 1
	others[0], l.deaths = entry, others
}

// Cycles says that the letter must not reach a queue: the message died there before, and since then no client has rejected it. So it would
// go round for ever.
func (l *Letter) Cycles(queue string) bool {
	for _, death := range l.deaths {
		t, _ := death.(wire.Table)
		if t["reason"] == reasons[ledger.ReasonRejected] {
			return false
		}
		if t["queue"] == queue {
			return true
		}
	}
	return false
}
