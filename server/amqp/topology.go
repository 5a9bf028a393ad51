package amqp

import (
	"cmp"
	"math"
	"strings"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue"
)

// topology handles the methods of the exchange and queue classes. Most of them wait for other brokers, so they run
// asynchronously.
func (ch *channel) topology(id wire.MethodID, method any) error {
	var spelled string
	if m, ok := method.(*wire.QueueDeclare); ok {
		spelled = m.Queue
	}
	ch.cleanNames(method)
	// An empty queue name stands for the last queue that the channel declared.
	var name string
	var err error
	switch m := method.(type) {
	case *wire.QueueDeclare:
		if name = m.Queue; name == "" && m.Passive {
			name, err = ch.queueName("")
		}
	case *wire.QueueDelete:
		name, err = ch.queueName(m.Queue)
	case *wire.QueuePurge:
		name, err = ch.queueName(m.Queue)
	case *wire.QueueBind:
		if name, err = ch.queueName(m.Queue); m.Queue == "" && m.RoutingKey == "" {
			m.RoutingKey = name
		}
	case *wire.QueueUnbind:
		if name, err = ch.queueName(m.Queue); m.Queue == "" && m.RoutingKey == "" {
			m.RoutingKey = name
		}
	}
	if err != nil {
		return err
	}
	if m, ok := method.(*wire.QueueDeclare); ok {
		m.Queue = spelled // declare-ok repeats the name as the client sent it
	}
	ch.runAsync(id, func() error { return ch.change(method, name) })
	return nil
}

// cleanName removes line breaks from the name of a queue or exchange, because names are often read from files. A name
// that consists only of line breaks is kept, since an empty name would have another meaning.
func (c *conn) cleanName(name string) string {
	if strings.IndexByte(name, '\n') < 0 && strings.IndexByte(name, '\r') < 0 {
		return name
	}
	return cmp.Or(c.Queues.CleanName(c.VHost, name), name)
}

// cleanNames applies cleanName to the names in a method.
func (ch *channel) cleanNames(method any) {
	clean := func(names ...*string) {
		for _, name := range names {
			*name = ch.c.cleanName(*name)
		}
	}
	switch m := method.(type) {
	case *wire.QueueDeclare:
		clean(&m.Queue)
	case *wire.QueueDelete:
		clean(&m.Queue)
	case *wire.QueueBind:
		clean(&m.Queue, &m.Exchange)
	case *wire.QueueUnbind:
		clean(&m.Queue, &m.Exchange)
	case *wire.ExchangeDeclare:
		clean(&m.Exchange)
	case *wire.ExchangeDelete:
		clean(&m.Exchange)
	case *wire.ExchangeBind:
		clean(&m.Source, &m.Destination)
	case *wire.ExchangeUnbind:
		clean(&m.Source, &m.Destination)
	}
}

// change applies a topology change and answers the client.
func (ch *channel) change(method any, name string) error {
	c, ctx := ch.c, ch.c.Ctx
	answer := func(err error, noWait bool, ok any) error {
		if err == nil {
			ch.reply(noWait, ok)
		}
		return err
	}
	switch m := method.(type) {
	case *wire.QueueDeclare:
		info, err := c.Session.DeclareQueue(ctx, queue.Declare{
			Name: name, Passive: m.Passive, Durable: m.Durable, Exclusive: m.Exclusive, AutoDelete: m.AutoDelete,
			VHost: c.VHost, Arguments: m.Arguments,
		})
		if err != nil {
			return err
		}
		ch.lastQueue = info.Name
		// The reply repeats the client's spelling, even if it has line breaks: pika ignores a reply with another name.
		ch.reply(m.NoWait, &wire.QueueDeclareOk{
			Queue: cmp.Or(m.Queue, info.Name), MessageCount: count(info.Messages), ConsumerCount: count(info.Consumers),
		})
	case *wire.QueueDelete:
		n, err := c.Session.DeleteQueue(ctx, c.VHost, name, m.IfUnused, m.IfEmpty)
		return answer(err, m.NoWait, &wire.QueueDeleteOk{MessageCount: count(n)})
	case *wire.QueuePurge:
		n, err := c.Session.PurgeQueue(ctx, c.VHost, name)
		return answer(err, m.NoWait, &wire.QueuePurgeOk{MessageCount: count(n)})
	case *wire.QueueBind:
		b := c.binding(m.Exchange, name, m.RoutingKey, m.Arguments)
		return answer(c.Session.Bind(ctx, b), m.NoWait, &wire.QueueBindOk{})
	case *wire.QueueUnbind:
		b := c.binding(m.Exchange, name, m.RoutingKey, m.Arguments)
		return answer(c.Session.Unbind(ctx, b), false, &wire.QueueUnbindOk{})
	case *wire.ExchangeDeclare:
		err := c.Session.DeclareExchange(ctx, queue.Exchange{
			Name: m.Exchange, Type: m.Type, Passive: m.Passive, Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal,
			VHost: c.VHost, Arguments: m.Arguments,
		})
		return answer(err, m.NoWait, &wire.ExchangeDeclareOk{})
	case *wire.ExchangeDelete:
		err := c.Session.DeleteExchange(ctx, c.VHost, m.Exchange, m.IfUnused)
		return answer(err, m.NoWait, &wire.ExchangeDeleteOk{})
	case *wire.ExchangeBind:
		b := c.binding(m.Source, m.Destination, m.RoutingKey, m.Arguments)
		b.ToExchange = true
		return answer(c.Session.Bind(ctx, b), m.NoWait, &wire.ExchangeBindOk{})
	case *wire.ExchangeUnbind:
		b := c.binding(m.Source, m.Destination, m.RoutingKey, m.Arguments)
		b.ToExchange = true
		return answer(c.Session.Unbind(ctx, b), m.NoWait, &wire.ExchangeUnbindOk{})
	}
	return nil
}

func (c *conn) binding(source, target, key string, arguments wire.Table) queue.Binding {
	return queue.Binding{VHost: c.VHost, Source: source, Target: target, Key: key, Arguments: arguments}
}

// count clamps a number to the protocol's 32 bits.
func count(n int64) uint32 { return uint32(min(max(n, 0), math.MaxUint32)) }
