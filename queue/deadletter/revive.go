package deadletter

import (
	"fmt"
	"maps"
	"strings"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue/message"
)

// RedrivenHeader counts how often a message was moved out of a dead-letter queue.
const RedrivenHeader = "balsa-redriven"

// Revive undoes New: it returns the message with the exchange and the routing key that it had before its latest death, and the queue in which it died.
// The message has no header that tells of deaths or failures. It does not get its expiration back. queue is empty if m is no dead letter.
func Revive(m *message.Message) (revived message.Message, queue string, err error) {
	p, err := wire.ReadProperties(m.Properties)
	if err != nil {
		return revived, "", fmt.Errorf("queue: a dead letter: %w", err)
	}
	revived = message.Message{Exchange: m.Exchange, RoutingKey: m.RoutingKey, Body: m.Body}
	if deaths, _ := p.Headers[deathHeader].([]any); m.Letter && len(deaths) > 0 { // otherwise a client chose the queue that the header names
		latest, _ := deaths[0].(wire.Table)
		queue, _ = latest["queue"].(string)
		if keys, _ := latest["routing-keys"].([]any); len(keys) > 0 {
			revived.Exchange, _ = latest["exchange"].(string)
			revived.RoutingKey, _ = keys[0].(string)
		}
	}
	if p.Headers == nil {
		p.Headers = wire.Table{}
	}
	maps.DeleteFunc(p.Headers, func(name string, _ any) bool {
		return name == deathHeader || name == message.HeaderLetterAt || name == "x-delivery-count" || strings.HasPrefix(name, "x-first-death-") || strings.HasPrefix(name, "x-last-death-")
	})
	before, _ := wire.Integer(p.Headers[RedrivenHeader])
	p.Headers[RedrivenHeader] = before + 1
	revived.Properties = p.Append(nil)
	return revived, queue, nil
}
