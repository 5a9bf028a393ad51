package deadletter

import (
	"fmt"
	"maps"
	"strings"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/message"
)

// RedrivenHeader counts how often a message was moved out of a dead-letter queue.
const RedrivenHeader = "balsa-redriven"

// Revive undoes New. It returns the message with the exchange and routing key that it had before it was last
// dead-lettered, and the queue that dead-lettered it. The headers about deaths and delivery counts are removed, and the
// expiration is not restored. queue is empty if m was never dead-lettered.
func Revive(m *message.Message) (revived message.Message, queue string, err error) {
	p, err := wire.ReadProperties(m.Properties)
	if err != nil {
		return revived, "", fmt.Errorf("queue: a dead letter: %w", err)
	}
	revived = message.Message{Exchange: m.Exchange, RoutingKey: m.RoutingKey, Body: m.Body}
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
	before, _ := fieldtable.Integer(p.Headers[RedrivenHeader])
	p.Headers[RedrivenHeader] = before + 1
	revived.Properties = p.Append(nil)
	return revived, queue, nil
}
