package amqp

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/amqp/wire"
	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue"
	"github.com/balsa-broker/balsa/queue/router"
)

// Rights
//
// Queues and exchanges are resources of the type Topic, by their names (meta.QueueName.Resource). So a rule for the topic "orders" counts for
// Kafka's clients, and for those of AMQP that use the queue "orders". RabbitMQ's rights are these operations:
//
//	configure   Create to declare, Delete to delete
//	write       Write: to publish to an exchange, to bind a queue, to name an exchange for dead letters, forwarded messages or questions
//	read        Read: to consume, get and purge, and of the exchange to which something is bound
//	            Describe to ask passively whether something exists
//
// The default exchange is no resource: who publishes to it by the name of a queue needs Write on the queue. Write on amq.default is the right to
// publish to every queue in this way.

const defaultExchange = "amq.default"

// serverNamedQueue begins the names that the broker gives to queues. A client that declares a queue without a name needs Create on this prefix.
const serverNamedQueue = "amq.gen-"

// asked is a right that a method needs. what is "queue" or "exchange".
type asked struct {
	op         kmsg.ACLOperation
	what, name string
}

// allowed refuses a method that needs a right which the client does not have, in RabbitMQ's words.
func (c *conn) allowed(id wire.MethodID, rights ...asked) error {
	g := c.s.o.Guard
	if !g.Checks(c.identity) {
		return nil
	}
	for _, r := range rights {
		if isMailbox(r.name) {
			continue
		}
		if !g.CheckAny(c.identity, id.String(), c.alternatives(r)...) {
			return c.refused(r.what, r.name)
		}
	}
	return nil
}

// isMailbox says that a queue is only a way back to a client that has asked for something. Its name cannot be guessed, so whoever knows it may answer.
func isMailbox(name string) bool { return strings.HasPrefix(name, queue.ReplyTo) }

// allowedRead checks the methods that take messages out of a queue.
func (c *conn) allowedRead(id wire.MethodID, queue string) error {
	return c.allowed(id, asked{kmsg.ACLOperationRead, "queue", queue})
}

func (c *conn) refused(what, name string) error {
	return &wire.Error{
		Code: wire.AccessRefused, Text: "access to " + what + " '" + name + "' in vhost '" + c.vhost + "' refused for user '" + strings.TrimPrefix(c.identity.Principal, "User:") + "'",
	}
}

// alternatives are the rights that allow what is asked for. Who may create topics anywhere may declare everything.
func (c *conn) alternatives(r asked) []auth.Right {
	own := auth.Right{Operation: r.op, Type: kmsg.ACLResourceTypeTopic, Name: meta.QueueName{VHost: c.vhost, Name: r.name}.Resource()}
	if r.op == kmsg.ACLOperationCreate || r.op == kmsg.ACLOperationDelete {
		return []auth.Right{{Operation: r.op, Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName}, own}
	}
	return []auth.Right{own}
}

// allowedTopology checks the methods of the classes exchange and queue. name is the queue's.
func (ch *channel) allowedTopology(id wire.MethodID, method any, name string) error {
	const (
		create, remove, describe = kmsg.ACLOperationCreate, kmsg.ACLOperationDelete, kmsg.ACLOperationDescribe
		read, write              = kmsg.ACLOperationRead, kmsg.ACLOperationWrite
	)
	var rights []asked
	switch m := method.(type) {
	case *wire.QueueDeclare:
		switch {
		case m.Passive:
			rights = []asked{{describe, "queue", name}}
		case name == "":
			rights = []asked{{create, "queue", serverNamedQueue}}
		default:
			rights = []asked{{create, "queue", name}}
		}
		if m.Passive {
			break
		}
		for _, to := range meta.Outlets(queue.PlainTable(m.Arguments)) { // as the queue will have them: a byte array is a text, too
			rights = append(rights, asked{read, "queue", rights[0].name}, deadLetters(to.Exchange, to.Key))
		}
	case *wire.QueueDelete:
		rights = []asked{{remove, "queue", name}}
	case *wire.QueuePurge:
		rights = []asked{{read, "queue", name}}
	case *wire.QueueBind:
		rights = []asked{{write, "queue", name}, {read, "exchange", exchangeName(m.Exchange)}}
	case *wire.QueueUnbind:
		rights = []asked{{write, "queue", name}, {read, "exchange", exchangeName(m.Exchange)}}
	case *wire.ExchangeDeclare:
		if m.Passive {
			rights = []asked{{describe, "exchange", exchangeName(m.Exchange)}}
			break
		}
		rights = []asked{{create, "exchange", exchangeName(m.Exchange)}}
		if other, ok := m.Arguments["alternate-exchange"].(string); ok {
			rights = append(rights, asked{read, "exchange", exchangeName(m.Exchange)}, deadLetters(other, ""))
		}
	case *wire.ExchangeDelete:
		rights = []asked{{remove, "exchange", exchangeName(m.Exchange)}}
	case *wire.ExchangeBind:
		rights = []asked{{write, "exchange", exchangeName(m.Destination)}, {read, "exchange", exchangeName(m.Source)}}
	case *wire.ExchangeUnbind:
		rights = []asked{{write, "exchange", exchangeName(m.Destination)}, {read, "exchange", exchangeName(m.Source)}}
	}
	return ch.c.allowed(id, rights...)
}

// exchangeName is the name of an exchange in rights and refusals.
func exchangeName(name string) string {
	if name == "" {
		return defaultExchange
	}
	return name
}

// deadLetters is the right to have messages sent on to an exchange. The default one sends them to the queue that the key names, and without a key
// to any.
func deadLetters(exchange, key string) asked {
	if exchange == "" && key != "" {
		return asked{kmsg.ACLOperationWrite, "queue", key}
	}
	return asked{kmsg.ACLOperationWrite, "exchange", exchangeName(exchange)}
}

// outlet is where a channel may publish, as it was found last.
type outlet struct {
	rules         auth.Rules
	exchange, key string
	known         bool
}

// allowedPublish checks basic.publish. The default exchange also sends a message to the queues that its headers CC and BCC name.
func (ch *channel) allowedPublish() error {
	c, m := ch.c, &ch.content
	if !c.s.o.Guard.Checks(c.identity) {
		return nil
	}
	if err := ch.allowedOutlet(); err != nil || m.exchange != "" {
		return err
	}
	more, _ := router.MoreKeys(m.properties) // malformed headers are refused when the message is routed
	for _, key := range more {
		if err := c.allowedDirectly(key); err != nil {
			return err
		}
	}
	return nil
}

// allowedOutlet checks the exchange and the routing key of a message. It remembers the last answer until the rules change.
func (ch *channel) allowedOutlet() error {
	c, m, last := ch.c, &ch.content, &ch.outlet
	rules := c.s.o.Guard.Rules()
	if last.known && last.rules == rules && last.exchange == m.exchange && (m.exchange != "" || last.key == m.key) {
		return nil
	}
	var err error
	if m.exchange == "" {
		err = c.allowedDirectly(m.key)
	} else {
		err = c.allowed(wire.IDPublish, asked{kmsg.ACLOperationWrite, "exchange", m.exchange})
	}
	if err == nil {
		*last = outlet{rules: rules, exchange: m.exchange, key: m.key, known: true}
	}
	return err
}

// allowedDirectly checks the right to publish to a queue through the default exchange.
func (c *conn) allowedDirectly(name string) error {
	if isMailbox(name) {
		return nil
	}
	rights := append(c.alternatives(asked{kmsg.ACLOperationWrite, "exchange", defaultExchange}), c.alternatives(asked{kmsg.ACLOperationWrite, "queue", name})...)
	if !c.s.o.Guard.CheckAny(c.identity, wire.IDPublish.String(), rights...) {
		return c.refused("queue", name)
	}
	return nil
}

// rightsInterval is how soon consumers are checked after a change of the ACLs or the settings.
const rightsInterval = 500 * time.Millisecond

// watchRights ends the consumers of clients who may not read their queues any more.
func (s *Server) watchRights() {
	tick := time.NewTicker(rightsInterval)
	defer tick.Stop()
	for rules := s.o.Guard.Rules(); ; {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		now := s.o.Guard.Rules()
		if now == rules {
			continue
		}
		rules = now
		for _, k := range s.unlawful() {
			go k.revoke()
		}
	}
}

// unlawful lists the consumers whose clients may not read the queue.
func (s *Server) unlawful() (list []*consumer) {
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

// revoke cancels a consumer as if its queue had gone. The client may settle what it has.
func (k *consumer) revoke() {
	ch, c := k.ch, k.ch.c
	c.mu.Lock()
	known := ch.consumers[k.tag] == k
	if known {
		k.active = false
		ch.tellCancelled(k)
	}
	c.mu.Unlock()
	if !known {
		return
	}
	_ = k.queue.Cancel(c.ctx) // it fails if the queue is gone
	c.mu.Lock()
	k.over = true
	ends := ch.ends(k)
	c.mu.Unlock()
	if ends {
		k.queue.Close()
	}
}
