package amqp

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// This file translates AMQP methods into the permissions that package auth checks. RabbitMQ's permissions correspond to
// these operations:
//
//	configure   Create to declare, Delete to delete
//	write       Write: to publish, to bind a queue, to name a destination for dead-lettering or forwarding
//	read        Read: to consume, get and purge, and on the source exchange of a binding
//	            Describe: to declare passively

// serverNamedQueue is the prefix of generated queue names. A client that declares a queue without a name needs Create
// on this prefix.
const serverNamedQueue = "amq.gen-"

// allowed refuses a method that needs a permission which the client does not have.
func (c *conn) allowed(id wire.MethodID, rights ...auth.Right) error {
	if !c.s.o.Guard.Checks(c.identity) {
		return nil
	}
	if missing, ok := c.s.o.Guard.Authorize(c.identity, id.String(), rights...); !ok {
		return c.refused(missing)
	}
	return nil
}

// allowedRead checks the methods that take messages out of a queue.
func (c *conn) allowedRead(id wire.MethodID, name string) error {
	// Consuming from this name opens a mailbox for direct replies, even if a topic has the same name.
	if id == idConsume && name == queue.ReplyTo {
		return nil
	}
	return c.allowed(id, auth.OnQueue(kmsg.ACLOperationRead, c.vhost, name))
}

// refused returns RabbitMQ's error for a missing permission.
func (c *conn) refused(r auth.Right) error {
	what := "queue"
	if r.IsExchange() {
		what = "exchange"
	}
	user := strings.TrimPrefix(c.identity.Principal, "User:")
	return wire.Errorf(wire.AccessRefused, "access to %s '%s' in vhost '%s' refused for user '%s'", what, r.Name, c.vhost, user)
}

// allowedTopology checks the methods of the exchange and queue classes. name is the resolved queue name.
func (ch *channel) allowedTopology(id wire.MethodID, method any, name string) error {
	c := ch.c
	if !c.s.o.Guard.Checks(c.identity) {
		return nil
	}
	switch m := method.(type) {
	case *wire.QueueDeclare:
		if m.Passive {
			return c.allowed(id, auth.OnQueue(kmsg.ACLOperationDescribe, c.vhost, name))
		}
		return c.allowed(id, auth.ToDeclareQueue(c.vhost, cmp.Or(name, serverNamedQueue),
			options.PlainTable(m.Arguments))...)
	case *wire.QueueDelete:
		return c.allowed(id, auth.OnQueue(kmsg.ACLOperationDelete, c.vhost, name))
	case *wire.QueuePurge:
		return c.allowedRead(id, name)
	case *wire.QueueBind:
		return c.allowed(id, auth.ToBind(c.vhost, m.Exchange, name, false)...)
	case *wire.QueueUnbind:
		return c.allowed(id, auth.ToUnbind(c.vhost, m.Exchange, name, false)...)
	case *wire.ExchangeDeclare:
		if m.Passive {
			return c.allowed(id, auth.OnExchange(kmsg.ACLOperationDescribe, c.vhost, m.Exchange))
		}
		return c.allowed(id, auth.ToDeclareExchange(c.vhost, m.Exchange, options.PlainTable(m.Arguments))...)
	case *wire.ExchangeDelete:
		return c.allowed(id, auth.OnExchange(kmsg.ACLOperationDelete, c.vhost, m.Exchange))
	case *wire.ExchangeBind:
		return c.allowed(id, auth.ToBind(c.vhost, m.Source, m.Destination, true)...)
	case *wire.ExchangeUnbind:
		return c.allowed(id, auth.ToUnbind(c.vhost, m.Source, m.Destination, true)...)
	}
	return wire.Errorf(wire.AccessRefused, "only super users may use %s", id)
}

// allowedPublish checks the permission for the incoming message.
func (ch *channel) allowedPublish() error {
	m := &ch.content
	return ch.c.allowedMessage(&ch.permitted,
		&message.Message{Exchange: m.exchange, RoutingKey: m.key, Properties: m.properties})
}

// allowedCommit checks the permissions for the messages of a transaction again, because a permission may have been
// revoked since the messages arrived.
func (ch *channel) allowedCommit(tx *transaction) error {
	var p auth.Publisher
	for i := range tx.messages {
		if err := ch.c.allowedMessage(&p, &tx.messages[i].message); err != nil {
			return err
		}
	}
	return nil
}

var publishName = wire.IDPublish.String()

func (c *conn) allowedMessage(p *auth.Publisher, m *message.Message) error {
	g := c.s.o.Guard
	if missing, ok := p.Check(g, c.identity, publishName, c.vhost, m); !ok {
		return c.refused(missing)
	}
	// On a listener without authentication the login name proves nothing, so a client must not claim a real user's name
	// as its user_id.
	if c.identity.Principal == auth.Anonymous && g.Checks(c.identity) {
		properties, _ := wire.ScanProperties(m.Properties) // malformed properties are refused later
		if user := properties[wire.UserID]; string(user) == c.user && user != nil && !g.MayClaim(c.identity, c.user) {
			return preconditionFailed("user_id property set to '%s' but authenticated user was 'ANONYMOUS'", c.user)
		}
	}
	return nil
}

// permissionsInterval is how often the server looks for changed ACLs or settings, which may revoke a consumer's
// permission.
const permissionsInterval = 500 * time.Millisecond

// watchPermissions cancels the consumers of clients that have lost the permission to read their queues.
func (s *Server) watchPermissions() {
	tick := time.NewTicker(permissionsInterval)
	defer tick.Stop()
	// The first tick always checks, because this goroutine may start after the first consumer and after a change.
	for checked := (auth.Rules{}); ; {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		now := s.o.Guard.Rules()
		if now == checked {
			continue
		}
		checked = now
		for _, k := range s.unauthorizedConsumers() {
			go k.revoke()
		}
	}
}

// unauthorizedConsumers lists the consumers whose clients may not read the queue.
func (s *Server) unauthorizedConsumers() (list []*consumer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.mu.Lock()
		for _, ch := range c.channels {
			for _, k := range ch.consumers {
				if c.allowedRead(idConsume, k.name) != nil {
					list = append(list, k)
				}
			}
		}
		c.mu.Unlock()
	}
	return list
}

// revoke cancels a consumer as if its queue had been deleted. The client may still settle its deliveries.
func (k *consumer) revoke() {
	ch, c := k.ch, k.ch.c
	c.mu.Lock()
	known := ch.consumers[k.tag] == k
	if known {
		k.active = false
		ch.notifyCancelled(k)
	}
	c.mu.Unlock()
	if !known {
		return
	}
	_ = k.queue.Cancel(c.ctx) // fails only if the connection is closing
	c.mu.Lock()
	k.stopped = true
	k.unlockAndCloseIfDone()
}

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
	// An exchange is immutable, so a different pointer means that the exchange or one of its bindings has changed.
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
