package amqp

import (
	"cmp"
	"fmt"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// auditedChange applies a topology change and writes its audit line. Clients repeat their declarations at every start,
// so only real changes are logged. Exclusive queues are private to one connection, and are not logged.
func (ch *channel) auditedChange(id wire.MethodID, method any, name string) error {
	c := ch.c
	g := c.s.o.Guard
	before := g.Metadata()
	if err := ch.change(method, name); err != nil {
		return err
	}
	after := g.Metadata()
	if m, declares := method.(*wire.QueueDeclare); declares && !m.Passive {
		name = cmp.Or(name, ch.lastQueue)
	}
	was, is := before.Queue(c.vhost, name), after.Queue(c.vhost, name)
	if t := cmp.Or(was, is); t != nil && t.Queue != nil && t.Queue.Exclusive {
		return nil
	}
	// An exchange is immutable: another pointer means that it, or one of its bindings, has changed.
	changed := func(exchange string) bool {
		return before.Exchange(c.vhost, exchange) != after.Exchange(c.vhost, exchange)
	}
	log := func(happened bool, format string, args ...any) {
		if happened {
			g.Changed(c.identity, id.String(), fmt.Sprintf(format, args...)+" in vhost "+c.vhost)
		}
	}
	switch m := method.(type) {
	case *wire.QueueDeclare:
		log(!m.Passive && was == nil && is != nil, "declared queue %s", name)
	case *wire.QueueDelete:
		log(was != nil, "deleted queue %s", name)
	case *wire.QueuePurge:
		log(true, "purged queue %s", name)
	case *wire.QueueBind:
		log(changed(m.Exchange), "bound queue %s to exchange %s with key %s", name, m.Exchange, m.RoutingKey)
	case *wire.QueueUnbind:
		log(changed(m.Exchange), "unbound queue %s from exchange %s with key %s", name, m.Exchange, m.RoutingKey)
	case *wire.ExchangeDeclare:
		log(!m.Passive && before.Exchange(c.vhost, m.Exchange) == nil, "declared exchange %s", m.Exchange)
	case *wire.ExchangeDelete:
		log(changed(m.Exchange), "deleted exchange %s", m.Exchange)
	case *wire.ExchangeBind:
		log(changed(m.Source), "bound exchange %s to exchange %s with key %s", m.Destination, m.Source, m.RoutingKey)
	case *wire.ExchangeUnbind:
		log(changed(m.Source), "unbound exchange %s from exchange %s with key %s", m.Destination, m.Source, m.RoutingKey)
	}
	return nil
}
