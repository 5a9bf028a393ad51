package amqpconn

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// The methods in this file check the client's permissions, make a change in its virtual host, and write the audit line.
// The log names each request by its AMQP 0-9-1 method.

// serverNamedQueue is the prefix of generated queue names. A client that declares a queue without a name needs Create
// on this prefix.
const serverNamedQueue = "amq.gen-"

// change is a change of the topology.
type change struct {
	request string
	rights  []auth.Right
	queue   string // the queue concerned, if any
	// watched returns the part of the metadata that the change replaces. Clients repeat their declarations at every
	// start, so only real changes are logged. If it is nil, the change is always logged.
	watched func(*meta.Image) any
}

// apply makes a change with the function run, which returns the text of the audit line.
func (c *Conn) apply(x *change, run func() (string, error)) error {
	if err := c.Allowed(x.request, x.rights...); err != nil {
		return err
	}
	g := c.s.o.Guard
	before := g.Metadata()
	text, err := run()
	if err != nil {
		return err
	}
	after := g.Metadata()
	t := cmp.Or(before.Queue(c.VHost, x.queue), after.Queue(c.VHost, x.queue))
	private := t != nil && t.Queue != nil && t.Queue.Exclusive
	if text != "" && !private && (x.watched == nil || x.watched(before) != x.watched(after)) {
		g.Changed(c.Identity, x.request, text+" in vhost "+c.VHost)
	}
	return nil
}

func (c *Conn) queueChange(request string, op kmsg.ACLOperation, name string) *change {
	x := &change{request: request, rights: []auth.Right{auth.OnQueue(op, c.VHost, name)}, queue: name}
	x.watched = func(img *meta.Image) any {
		if t := img.Queue(c.VHost, x.queue); t != nil {
			return t.ID
		}
		return nil
	}
	return x
}

// exchangeChange watches a pointer, because an exchange and its bindings are immutable.
func (c *Conn) exchangeChange(request, name string, rights ...auth.Right) *change {
	return &change{request, rights, "", func(img *meta.Image) any { return img.Exchange(c.VHost, name) }}
}

// DeclareQueue declares a queue or stream.
func (c *Conn) DeclareQueue(ctx context.Context, d queue.Declare) (info queue.Info, err error) {
	d.VHost, d.Owner = c.VHost, c.Owner
	x := c.queueChange("queue.declare", kmsg.ACLOperationDescribe, d.Name)
	if !d.Passive {
		x.rights = auth.ToDeclareQueue(c.VHost, cmp.Or(d.Name, serverNamedQueue), options.PlainTable(d.Arguments))
	}
	err = c.apply(x, func() (string, error) {
		if info, err = c.Queues.DeclareQueue(ctx, d); d.Passive {
			return "", err
		}
		x.queue = info.Name
		return "declared queue " + info.Name, err
	})
	return info, err
}

// DeleteQueue deletes a queue or stream, and returns how many messages it had.
func (c *Conn) DeleteQueue(ctx context.Context, name string, ifUnused, ifEmpty bool) (messages int64, err error) {
	err = c.apply(c.queueChange("queue.delete", kmsg.ACLOperationDelete, name), func() (string, error) {
		messages, err = c.Queues.DeleteQueue(ctx, c.VHost, name, c.Owner, ifUnused, ifEmpty)
		return "deleted queue " + name, err
	})
	return messages, err
}

// PurgeQueue removes the ready messages of a queue.
func (c *Conn) PurgeQueue(ctx context.Context, name string) (messages int64, err error) {
	x := c.queueChange("queue.purge", kmsg.ACLOperationRead, name)
	x.watched = nil
	err = c.apply(x, func() (string, error) {
		messages, err = c.Queues.PurgeQueue(ctx, c.VHost, name, c.Owner)
		return "purged queue " + name, err
	})
	return messages, err
}

// DeclareExchange declares an exchange.
func (c *Conn) DeclareExchange(ctx context.Context, e queue.Exchange) error {
	e.VHost = c.VHost
	x, text := c.exchangeChange("exchange.declare", e.Name, auth.OnExchange(kmsg.ACLOperationDescribe, c.VHost, e.Name)), ""
	x.watched = func(img *meta.Image) any { return img.Exchange(c.VHost, e.Name) != nil }
	if !e.Passive {
		x.rights = auth.ToDeclareExchange(c.VHost, e.Name, options.PlainTable(e.Arguments))
		text = "declared exchange " + e.Name
	}
	return c.apply(x, func() (string, error) { return text, c.Queues.DeclareExchange(ctx, e) })
}

// DeleteExchange deletes an exchange.
func (c *Conn) DeleteExchange(ctx context.Context, name string, ifUnused bool) error {
	x := c.exchangeChange("exchange.delete", name, auth.OnExchange(kmsg.ACLOperationDelete, c.VHost, name))
	return c.apply(x, func() (string, error) {
		return "deleted exchange " + name, c.Queues.DeleteExchange(ctx, c.VHost, name, ifUnused)
	})
}

// Bind creates a binding.
func (c *Conn) Bind(ctx context.Context, b queue.Binding) error {
	x, kind := c.bindingChange("bind", &b, auth.ToBind(c.VHost, b.Source, b.Target, b.ToExchange))
	return c.apply(x, func() (string, error) {
		text := fmt.Sprintf("bound %s %s to exchange %s with key %s", kind, b.Target, b.Source, b.Key)
		return text, c.Queues.Bind(ctx, b, c.Owner)
	})
}

// Unbind removes a binding.
func (c *Conn) Unbind(ctx context.Context, b queue.Binding) error {
	x, kind := c.bindingChange("unbind", &b, auth.ToUnbind(c.VHost, b.Source, b.Target, b.ToExchange))
	return c.apply(x, func() (string, error) {
		text := fmt.Sprintf("unbound %s %s from exchange %s with key %s", kind, b.Target, b.Source, b.Key)
		return text, c.Queues.Unbind(ctx, b, c.Owner)
	})
}

func (c *Conn) bindingChange(verb string, b *queue.Binding, rights []auth.Right) (x *change, kind string) {
	b.VHost = c.VHost
	if b.ToExchange {
		return c.exchangeChange("exchange."+verb, b.Source, rights...), "exchange"
	}
	x = c.exchangeChange("queue."+verb, b.Source, rights...)
	x.queue = b.Target
	return x, "queue"
}
