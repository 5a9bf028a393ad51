// Package deadletter builds dead-lettered messages with RabbitMQ's x-death headers, and restores the original messages
// from them. It does no I/O.
package deadletter

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// Death describes why a message is dead-lettered, and where it goes.
type Death struct {
	Queue    string // the queue that dead-letters the message
	Reason   ledger.Reason
	Time     time.Time
	Exchange string  // x-dead-letter-exchange
	Key      *string // x-dead-letter-routing-key; nil keeps the message's routing keys
}

// Letter is a dead-lettered message, ready to be published.
type Letter struct {
	Message message.Message
	deaths  []any // the entries of the header x-death, the most recent first
}

const (
	deathHeader = "x-death"
	ccHeader    = "CC"
	bccHeader   = "BCC"
)

// reasons are the values of the reason field in x-death. RabbitMQ has the first four.
var reasons = map[ledger.Reason]string{
	ledger.ReasonRejected:      "rejected",
	ledger.ReasonExpired:       "expired",
	ledger.ReasonMaxLength:     "maxlen",
	ledger.ReasonDeliveryLimit: "delivery_limit",
	ledger.ReasonForward:       "unroutable", // a message that was to be forwarded has no target
	ledger.ReasonUnanswered:    "unanswered",
}

// New builds the dead-lettered form of m. Its header x-death has one entry, with a count, for each combination of queue
// and reason. The expiration of m moves into the entry, so that the message does not expire again.
func New(m *message.Message, d Death) (*Letter, error) {
	p, err := wire.ReadProperties(m.Properties)
	if err != nil {
		return nil, fmt.Errorf("queue: a dead letter: %w", err)
	}
	if p.Headers == nil {
		p.Headers = fieldtable.Table{}
	}
	reason := reasons[d.Reason]
	l := &Letter{}
	if m.Letter { // otherwise any x-death header comes from a client and is not trusted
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
	// A stored message has a BCC header only if a Kafka client wrote a record in the broker's format.
	delete(p.Headers, bccHeader)
	if d.Key != nil {
		key = *d.Key
		delete(p.Headers, ccHeader)
	} else if m.BCC != nil {
		p.Headers[bccHeader] = m.BCC
	}
	l.Message = message.Message{
		Exchange: d.Exchange, RoutingKey: key, Properties: p.Append(nil), Body: m.Body, Sections: m.Sections, Letter: true,
	}
	return l, nil
}

// Of returns a stored message as a Letter. If the message was never dead-lettered, the Letter has no x-death entries.
func Of(m *message.Message) *Letter {
	l := &Letter{Message: *m}
	if m.Letter {
		p, _ := wire.ReadProperties(m.Properties) // malformed properties yield no entries
		l.deaths, _ = p.Headers[deathHeader].([]any)
	}
	return l
}

func setDeath(headers fieldtable.Table, prefix, queue, reason, exchange string) {
	headers[prefix+"queue"], headers[prefix+"reason"], headers[prefix+"exchange"] = queue, reason, exchange
}

// count increments the x-death entry for this queue and reason, creating it if necessary, and moves it to the front.
func (l *Letter) count(m *message.Message, p *wire.Properties, d Death, reason string) {
	var entry fieldtable.Table
	others := make([]any, 1, len(l.deaths)+1)
	for _, death := range l.deaths {
		if t, ok := death.(fieldtable.Table); ok && entry == nil && t["queue"] == d.Queue && t["reason"] == reason {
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
		entry = fieldtable.Table{
			"queue": d.Queue, "reason": reason, "time": d.Time, "exchange": m.Exchange,
			"routing-keys": keys,
		}
		if p.Expiration != "" {
			entry["original-expiration"] = p.Expiration
		}
	}
	count, _ := entry["count"].(int64)
	entry["count"] = count + 1
	others[0], l.deaths = entry, others
}

// Cycles reports whether routing the message to a queue would form an endless cycle. That is the case if the queue has
// dead-lettered the message before, and no client has rejected the message since.
func (l *Letter) Cycles(queue string) bool {
	for _, death := range l.deaths {
		t, _ := death.(fieldtable.Table)
		if t["reason"] == reasons[ledger.ReasonRejected] {
			return false
		}
		if t["queue"] == queue {
			return true
		}
	}
	return false
}

// ExceededDeliveryLimit reports whether some queue has dead-lettered the message for failing too often.
func (l *Letter) ExceededDeliveryLimit() bool {
	return slices.ContainsFunc(l.deaths, func(death any) bool {
		t, _ := death.(fieldtable.Table)
		return t["reason"] == reasons[ledger.ReasonDeliveryLimit]
	})
}

// Revive undoes New. It returns the message with the exchange and routing key that it had before it was last
// dead-lettered, and the queue that dead-lettered it. The dead-letter headers and the delivery count are removed. The
// expiration is not restored. The queue name is empty if m was never dead-lettered.
func Revive(m *message.Message) (revived message.Message, queue string, err error) {
	p, err := wire.ReadProperties(m.Properties)
	if err != nil {
		return revived, "", fmt.Errorf("queue: a dead letter: %w", err)
	}
	revived = message.Message{Exchange: m.Exchange, RoutingKey: m.RoutingKey, Body: m.Body, Sections: m.Sections}
	// The header is trusted only if the broker wrote it. Otherwise a client could choose the queue.
	if deaths, _ := p.Headers[deathHeader].([]any); m.Letter && len(deaths) > 0 {
		latest, _ := deaths[0].(fieldtable.Table)
		queue, _ = latest["queue"].(string)
		if keys, _ := latest["routing-keys"].([]any); len(keys) > 0 {
			revived.Exchange, _ = latest["exchange"].(string)
			revived.RoutingKey, _ = keys[0].(string)
		}
	}
	if p.Headers == nil {
		p.Headers = fieldtable.Table{}
	}
	maps.DeleteFunc(p.Headers, func(name string, _ any) bool {
		return name == deathHeader || name == message.HeaderLetterAt || name == "x-delivery-count" || strings.HasPrefix(name, "x-first-death-") || strings.HasPrefix(name, "x-last-death-")
	})
	before, _ := fieldtable.Integer(p.Headers[message.HeaderRedriven])
	p.Headers[message.HeaderRedriven] = before + 1
	revived.Properties = p.Append(nil)
	return revived, queue, nil
}
