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
	if err == nil {
		err = ch.allowedTopology(id, method, name)
	}
	if err != nil {
		return err
	}
	if m, ok := method.(*wire.QueueDeclare); ok {
		m.Queue = spelled // declare-ok repeats the name as the client sent it
	}
	ch.runAsync(id, func() error { return ch.auditedChange(id, method, name) })
	return nil
}

// cleanName removes line breaks from the name of a queue or exchange, because names are often read from files. A name
// that consists only of line breaks is kept, since an empty name would have another meaning.
func (c *conn) cleanName(name string) string {
	if strings.IndexByte(name, '\n') < 0 && strings.IndexByte(name, '\r') < 0 {
		return name
	}
	return cmp.Or(c.s.q.CleanName(c.vhost, name), name)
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
	c, ctx, q := ch.c, ch.c.ctx, ch.c.s.q
	answer := func(err error, noWait bool, ok any) error {
		if err == nil {
			ch.reply(noWait, ok)
		}
		return err
	}
	switch m := method.(type) {
	case *wire.QueueDeclare:
		info, err := q.DeclareQueue(ctx, queue.Declare{
			VHost: c.vhost, Name: name, Passive: m.Passive, Durable: m.Durable, Exclusive: m.Exclusive, AutoDelete: m.AutoDelete,
			Arguments: m.Arguments, Owner: c.owner,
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
		n, err := q.DeleteQueue(ctx, c.vhost, name, c.owner, m.IfUnused, m.IfEmpty)
		return answer(err, m.NoWait, &wire.QueueDeleteOk{MessageCount: count(n)})
	case *wire.QueuePurge:
		n, err := q.PurgeQueue(ctx, c.vhost, name, c.owner)
		return answer(err, m.NoWait, &wire.QueuePurgeOk{MessageCount: count(n)})
	case *wire.QueueBind:
		b := queue.Binding{VHost: c.vhost, Source: m.Exchange, Target: name, Key: m.RoutingKey, Arguments: m.Arguments}
		return answer(q.Bind(ctx, b, c.owner), m.NoWait, &wire.QueueBindOk{})
	case *wire.QueueUnbind:
		b := queue.Binding{VHost: c.vhost, Source: m.Exchange, Target: name, Key: m.RoutingKey, Arguments: m.Arguments}
		return answer(q.Unbind(ctx, b, c.owner), false, &wire.QueueUnbindOk{})
	case *wire.ExchangeDeclare:
		err := q.DeclareExchange(ctx, queue.Exchange{
			VHost: c.vhost, Name: m.Exchange, Type: m.Type, Passive: m.Passive, Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal,
			Arguments: m.Arguments,
		})
		return answer(err, m.NoWait, &wire.ExchangeDeclareOk{})
	case *wire.ExchangeDelete:
		return answer(q.DeleteExchange(ctx, c.vhost, m.Exchange, m.IfUnused), m.NoWait, &wire.ExchangeDeleteOk{})
	case *wire.ExchangeBind:
		b := queue.Binding{VHost: c.vhost, Source: m.Source, Target: m.Destination, ToExchange: true, Key: m.RoutingKey, Arguments: m.Arguments}
		return answer(q.Bind(ctx, b, c.owner), m.NoWait, &wire.ExchangeBindOk{})
	case *wire.ExchangeUnbind:
		b := queue.Binding{VHost: c.vhost, Source: m.Source, Target: m.Destination, ToExchange: true, Key: m.RoutingKey, Arguments: m.Arguments}
		return answer(q.Unbind(ctx, b, c.owner), m.NoWait, &wire.ExchangeUnbindOk{})
	}
	return nil
}

// count clamps a number to the protocol's 32 bits.
func count(n int64) uint32 { return uint32(min(max(n, 0), math.MaxUint32)) }
