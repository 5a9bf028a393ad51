package deliveries

import (
	"maps"
	"strconv"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Style is a way to use a queue. It decides the arguments of the queue, the properties of its messages, and what Check expects of them.
type Style int

const (
	Plain      Style = iota
	Priorities       // priorities and delays
	ByKey            // order by key, with delayed retries
	Retries          // x-retries, and a filter that drops some messages
	Forwarded        // messages wait in another queue, which forwards them
	Half             // half messages in another queue; the load must call Decisions and Answer

	Styles // the number of styles
)

func (s Style) String() string {
	return [...]string{"plain", "priorities", "by-key", "retries", "forwarded", "half"}[s]
}

const (
	keys         = 64
	longestDelay = 400 * time.Millisecond
	// clockSlack is how far the median of the brokers' clocks may be ahead of the true time. The median is inexact
	// because the brokers measure each other's clocks over a faulty network.
	clockSlack = 100 * time.Millisecond
)

// Layout describes what a load must declare, and where it publishes.
type Layout struct {
	Queues  []*wire.QueueDeclare // consumers use the first one
	Binding *wire.QueueBind      // nil if no binding is needed
	// Messages, and decisions about half messages, are published to Exchange with the routing key Key.
	Exchange, Key string
	Questions     string // the queue that receives transaction checks in the style Half
}

// Layout returns the layout for a queue of this name.
func (s Style) Layout(name string) Layout {
	l := Layout{Key: name}
	declare := func(name string, arguments ...wire.Table) {
		all := wire.Table{}
		for _, a := range arguments {
			maps.Copy(all, a)
		}
		l.Queues = append(l.Queues, &wire.QueueDeclare{Queue: name, Durable: true, Arguments: all})
	}
	forward := wire.Table{"x-forward-exchange": "", "x-forward-routing-key": name}
	switch s {
	case Plain:
		declare(name, wire.Table{"x-queue-type": "quorum"})
	case Priorities:
		declare(name, wire.Table{"x-max-priority": int32(3)})
	case ByKey:
		declare(name, wire.Table{"x-order-by-key": true, "x-delayed-retry-type": "all", "x-delayed-retry-min": int32(20), "x-delayed-retry-max": int32(100)})
		l.Exchange = "amq.direct"
		l.Binding = &wire.QueueBind{Queue: name, Exchange: l.Exchange, RoutingKey: name, Arguments: wire.Table{"x-record-key": "header:key"}}
	case Retries:
		declare(name, wire.Table{"x-retries": int32(1000), "x-delayed-retry-min": int32(10), "x-delayed-retry-max": int32(100), "x-filter-sql": "digit <> 7"})
	case Forwarded:
		l.Key = name + ".later"
		declare(name)
		declare(l.Key, forward)
	case Half:
		l.Key, l.Questions = name+".half", name+".questions"
		declare(name)
		declare(l.Questions)
		declare(l.Key, forward, wire.Table{
			"x-half-check": l.Questions, "x-half-check-after": int32(500), "x-half-check-interval": int32(1000), "x-half-check-limit": int32(1000),
		})
	case Styles:
	}
	return l
}

// newProperties returns the properties of a new message, and records in m what they imply for its delivery.
func (h *History) newProperties(name id, m *message) (p wire.Properties) {
	p.DeliveryMode = 2
	switch h.style {
	case Priorities, Forwarded:
		p.Priority = uint8(name.seq % 4)
		if name.seq%3 == 0 {
			m.due = m.sent + longestDelay*time.Duration(name.seq%17)/16
			p.Headers = wire.Table{"balsa-deliver-at": h.started.Add(m.due).UnixMilli()}
		}
	case ByKey:
		p.Headers = wire.Table{"key": strconv.Itoa(name.seq % keys)}
	case Retries:
		p.Headers = wire.Table{"digit": int32(name.seq % 10)}
		m.withheld = name.seq%10 == 7
	case Half:
		p.Headers = wire.Table{"balsa-half-id": name.String()}
		m.withheld = true // until its transaction is committed
	case Plain, Styles:
	}
	return p
}

// ordered reports whether the first deliveries of a publisher's messages keep their order.
func (s Style) ordered() bool { return s == Plain || s == Retries }

// copies reports whether the queue may receive a message twice. If a leader fails while it forwards a message, the next
// leader forwards it again.
func (s Style) copies() bool { return s == Forwarded || s == Half }
