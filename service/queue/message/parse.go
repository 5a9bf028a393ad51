package message

import (
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
)

// Parser turns the records of one partition into messages. It is not safe for concurrent use.
type Parser struct {
	Queue     string // the routing key of records that Kafka clients wrote
	Partition int32
	KeepKafka bool // whether Parse sets Message.Kafka

	// The exchange and routing key of the previous message. Most messages repeat them, and reusing the strings saves
	// two allocations.
	exchange, routingKey string
}

// Parse returns the message stored in r. The message's properties are always well-formed. Its body, and usually its
// properties, share memory with r.
func (p *Parser) Parse(r *record.Record) Message {
	if m, ok := p.published(r); ok {
		return m
	}
	m := Message{RoutingKey: p.Queue, Properties: kafkaProperties(r, p.Partition), Body: r.Value}
	if p.KeepKafka {
		kept := &Kafka{}
		r.Headers(func(h record.Header) bool { kept.Headers = append(kept.Headers, h); return true })
		m.Kafka = kept
	}
	return m
}

// published decodes a record that AppendRecord wrote. Kafka clients can also write a header "amqp", so that header is
// fully validated. If it is malformed, it is treated as an ordinary header.
func (p *Parser) published(r *record.Record) (Message, bool) {
	b := amqpHeader(r)
	if len(b) < 5 || b[0] != version && b[0] != versionHidden {
		return Message{}, false
	}
	m := Message{Body: r.Value}
	if b[0] == versionHidden {
		rest, err := fieldtable.Skip(b[2:])
		if err != nil || b[1] > 1 {
			return Message{}, false
		}
		m.Letter = b[1] == 1
		fieldtable.Each(b[2:len(b)-len(rest)], func(name, value []byte) bool {
			if string(name) == hiddenHeader {
				m.BCC = fieldtable.DecodeValue(value)
			} else if string(name) == hiddenSections && value[0] == 'x' {
				m.Sections = value[1+4:]
			}
			return true
		})
		b = rest
	} else {
		b = b[1:]
	}
	exchange, b, ok := cutName(b)
	if !ok {
		return Message{}, false
	}
	routingKey, b, ok := cutName(b)
	if !ok {
		return Message{}, false
	}
	if _, err := wire.ScanProperties(b); err != nil {
		return Message{}, false
	}
	if string(exchange) != p.exchange {
		p.exchange = string(exchange)
	}
	if string(routingKey) != p.routingKey {
		p.routingKey = string(routingKey)
	}
	m.Exchange, m.RoutingKey, m.Properties = p.exchange, p.routingKey, b
	return m, true
}

// amqpHeader returns the value of the header "amqp", or nil if that is not the record's first header.
func amqpHeader(r *record.Record) (value []byte) {
	r.Headers(func(h record.Header) bool {
		if HoldsProperties(h) {
			value = h.Value
		}
		return false
	})
	return value
}

func cutName(b []byte) (name, rest []byte, ok bool) {
	if len(b) == 0 || len(b) <= int(b[0]) {
		return nil, nil, false
	}
	n := 1 + int(b[0])
	return b[1:n], b[n:], true
}

// HoldsProperties reports whether a record header has the name under which AppendRecord stores a message's properties.
func HoldsProperties(h record.Header) bool { return string(h.Key) == headerAMQP }
