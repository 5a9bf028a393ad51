package gateway

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file has the changes of queues, exchanges and bindings. The log names each request by its AMQP 0-9-1 method.
// RabbitMQ's permissions correspond to these operations:
//
//	configure   Create to declare, Delete to delete
//	write       Write: to publish, to bind a queue, to name a destination for dead-lettering or forwarding
//	read        Read: to consume, get and purge, and on the source exchange of a binding
//	            Describe: to declare passively

// change is a change of the topology.
type change struct {
	request      string
	rights       []auth.Right
	check        func() error // may be nil; the queue engine validates the rest
	canRehearse  bool         // the function run has passed Session.dryRun to the queue engine
	partitions   int          // how many it creates or deletes
	vhost, queue string       // queue is empty if none is concerned
	audit        string       // the text of the audit line, or empty if nothing changes
	// watched returns the part of the metadata that the change replaces. Clients repeat their declarations at every
	// start, so only real changes are logged. If it is nil, the change is always logged.
	watched func(*meta.Image) any
}

// Administer lets the session make all changes of the topology with the permission Alter on the cluster, as an import
// of definitions does. They may overdraw the quota together, so that the import is complete. Administer must not
// overlap with other calls.
func (s *Session) Administer() { s.administers = true }

// DryRun ends all later changes of the session after their validation. It must not overlap with other calls.
func (s *Session) DryRun() { s.dryRun = true }

// apply passes a change to administer, and makes it with the function run.
func (s *Session) apply(ctx context.Context, x *change, run func() error) error {
	if s.administers {
		x.rights = []auth.Right{alterCluster}
	}

	var before *meta.Image
	return administerOne(ctx, s.Admin(Request{Name: x.request}), x, steps[*change]{
		permit: func(x *change) error { return s.Authorize(x.request, x.rights...) },
		validate: func(x *change) error {
			if x.check != nil {
				if err := x.check(); err != nil {
					return err
				}
			}
			if s.dryRun && x.canRehearse {
				return run()
			}
			return nil
		},
		partitions: func(x *change) int { return x.partitions },
		commit: oneByOne(func(*change) error {
			before = s.g.o.Image()
			return run()
		}),
		audit: func(done []*change) []string {
			if len(done) == 0 || s.traits.auditsRequests {
				return nil
			}
			return x.auditLines(before, s.g.o.Image())
		},
	})
}

// auditLines describes a change, unless it concerns an exclusive queue, which no other client can use.
func (x *change) auditLines(before, after *meta.Image) []string {
	t := cmp.Or(before.Queue(x.vhost, x.queue), after.Queue(x.vhost, x.queue))
	private := t != nil && t.Queue != nil && t.Queue.Exclusive
	changed := x.audit != "" && (x.watched == nil || x.watched(before) != x.watched(after))
	switch {
	case !changed || private:
		return nil
	case x.vhost == "": // The lines of RocketMQ have qualified names.
		return []string{x.audit}
	}
	return []string{x.audit + " in vhost " + x.vhost}
}

func queueChange(request string, op kmsg.ACLOperation, vhost, name string) *change {
	x := &change{request: request, rights: []auth.Right{auth.OnQueue(op, vhost, name)}, vhost: vhost, queue: name}
	x.watched = func(img *meta.Image) any {
		if t := img.Queue(vhost, x.queue); t != nil {
			return t.ID
		}
		return nil
	}
	return x
}

// exchangeChange watches a pointer, because an exchange and its bindings are immutable.
func exchangeChange(request, vhost, name string, rights ...auth.Right) *change {
	watched := func(img *meta.Image) any { return img.Exchange(vhost, name) }
	return &change{request: request, rights: rights, vhost: vhost, watched: watched}
}

// DeclareQueue declares a queue or stream.
func (s *Session) DeclareQueue(ctx context.Context, d queue.Declare) (info queue.Info, err error) {
	d.Owner = s.client.Owner
	d.DryRun = s.dryRun
	x := queueChange("queue.declare", kmsg.ACLOperationDescribe, d.VHost, d.Name)
	x.canRehearse = true
	var arguments map[string]any
	if !d.Passive {
		arguments = options.PlainTable(d.Arguments)
		x.rights = auth.ToDeclareQueue(d.VHost, cmp.Or(d.Name, auth.ServerNamedQueue), arguments)
		x.partitions = d.NewPartitions(s.g.o.Image())
		x.check = func() error { return s.checkRoutingKeys(d.VHost, arguments) }
	}

	err = s.apply(ctx, x, func() error {
		if err := s.buildWallFor(ctx, d.VHost, arguments); err != nil {
			return err
		}
		if x.partitions > 0 && (d.Exclusive || !d.Durable) { // a new temporary queue
			if err := s.AdmitState(); err != nil {
				return err
			}
		}
		if t := s.g.o.Image().Queue(d.VHost, d.Name); t != nil && t.Queue == nil && !d.Passive {
			may := func(op kmsg.ACLOperation) bool {
				return s.administers || s.g.o.Guard.Permits(s.client.Identity, auth.OnQueue(op, d.VHost, d.Name))
			}
			d.KeepsSettings = !may(kmsg.ACLOperationAlterConfigs)
			d.MayDisplace = t.ID.IsAutomatic() && may(kmsg.ACLOperationDelete)
		}
		info, err = s.g.o.Queues.DeclareQueue(ctx, d)
		if !d.Passive {
			x.queue = info.Name // The broker may have chosen it.
			x.audit = "declared queue " + info.Name
		}
		return err
	})
	return info, err
}

// DeleteQueue deletes a queue or stream, and returns how many messages it had.
func (s *Session) DeleteQueue(ctx context.Context, vhost, name string, ifUnused, ifEmpty bool) (n int64, err error) {
	x := queueChange("queue.delete", kmsg.ACLOperationDelete, vhost, name)
	x.audit = "deleted queue " + name
	if t := s.g.o.Image().Queue(vhost, name); t != nil && t.Queue != nil {
		x.partitions = len(t.Partitions)
	}
	x.check = func() error { return s.g.checkStreamDeletion(s.g.o.Image().Queue(vhost, name)) }

	err = s.apply(ctx, x, func() error {
		n, err = s.g.o.Queues.DeleteQueue(ctx, vhost, name, s.client.Owner, ifUnused, ifEmpty)
		return err
	})
	return n, err
}

// DeleteVHost deletes a virtual host with all that it owns. Each of its queues counts as one partition.
func (s *Session) DeleteVHost(ctx context.Context, name string) error {
	return s.apply(ctx, s.vhostDeletion(name), func() error { return s.g.o.Queues.DeleteVHost(ctx, name) })
}

// CheckVHostDeletion is the dry run of DeleteVHost.
func (s *Session) CheckVHostDeletion(ctx context.Context, name string) error {
	x := s.vhostDeletion(name)
	return s.Admin(Request{Name: x.request, DryRun: true}).asAdministrator(ctx, single{validate: x.check})
}

func (s *Session) vhostDeletion(name string) *change {
	x := &change{
		request: "vhost.delete", rights: []auth.Right{alterCluster},
		vhost: name, partitions: s.g.o.Image().QueueCountIn(name), audit: "deleted everything",
	}
	x.check = func() error {
		// A mirror would fill a later virtual host of the same name with this one's records, rules and schemas.
		img := s.g.o.Image()
		for _, mirror := range img.MirrorNames() {
			if m := config.ResolveMirror(img.Mirror(mirror).Settings); m.Renames() && m.VHost == name {
				return refusal.Errorf(refusal.Invalid, "the mirror %s copies into vhost '%s'; delete it first with "+
					"`balsa mirror delete`", mirror, name)
			}
		}

		for t := range img.TopicsIn(name) {
			if !t.HasLedger() && !s.g.o.Config().DeleteTopics() {
				return ErrDeletionDisabled
			}
		}
		return nil
	}
	return x
}

// checkStreamDeletion refuses to delete a declared stream while topics cannot be deleted. The topic may be nil. Queues
// are exempt, because their clients delete them routinely.
func (g *Gateway) checkStreamDeletion(t *meta.Topic) error {
	if t != nil && t.Queue != nil && t.Queue.Stream && !g.o.Config().DeleteTopics() {
		return ErrDeletionDisabled
	}
	return nil
}

// DropExclusive deletes one of the session's exclusive queues. It needs no permission and reports no error, because the
// queue would end with the connection anyway.
func (s *Session) DropExclusive(ctx context.Context, vhost, name string) {
	if t := s.g.o.Image().Queue(vhost, name); t != nil && t.Queue != nil && t.Queue.Exclusive {
		_, _ = s.g.o.Queues.DeleteQueue(ctx, vhost, name, s.client.Owner, false, false) // It checks the owner.
	}
}

// PurgeQueue removes the ready messages of a queue.
func (s *Session) PurgeQueue(ctx context.Context, vhost, name string) (messages int64, err error) {
	x := queueChange("queue.purge", kmsg.ACLOperationRead, vhost, name)
	x.audit = "purged queue " + name
	x.watched = nil

	err = s.apply(ctx, x, func() error {
		messages, err = s.g.o.Queues.PurgeQueue(ctx, vhost, name, s.client.Owner)
		return err
	})
	return messages, err
}

// PauseQueue suspends or resumes the deliveries of a queue. It needs the same permission as the topic setting.
func (s *Session) PauseQueue(ctx context.Context, vhost, name string, paused bool) error {
	x := queueChange("pause queue", kmsg.ACLOperationAlterConfigs, vhost, name)
	x.audit = "resumed queue " + name
	if paused {
		x.audit = "paused queue " + name
	}
	x.watched = func(img *meta.Image) any { return img.Queue(vhost, name).Paused() }

	return s.apply(ctx, x, func() error { return s.g.o.Queues.PauseQueue(ctx, vhost, name, s.client.Owner, paused) })
}

// CancelDelayed removes the delayed message at an offset or, if that is negative, all those with a message ID.
func (s *Session) CancelDelayed(
	ctx context.Context, vhost, name string, partition int32, offset int64, id string,
) (removed int64, err error) {
	x := queueChange("cancel delayed", kmsg.ACLOperationRead, vhost, name)
	x.audit = "cancelled delayed messages of " + name
	x.watched = nil

	// The consumers of a queue can remove its messages anyway, but those of a stream cannot.
	if t := s.g.o.Image().Queue(vhost, name); t != nil && !t.HasLedger() {
		x.rights = append(x.rights, auth.OnQueue(kmsg.ACLOperationDelete, vhost, name))
	}

	err = s.apply(ctx, x, func() error {
		removed, err = s.g.o.Queues.CancelDelayed(ctx, vhost, name, partition, offset, id)
		return err
	})
	return removed, err
}

// DeclareExchange declares an exchange.
func (s *Session) DeclareExchange(ctx context.Context, e queue.Exchange) error {
	describe := auth.OnExchange(kmsg.ACLOperationDescribe, e.VHost, e.Name)
	x := exchangeChange("exchange.declare", e.VHost, e.Name, describe)
	x.watched = func(img *meta.Image) any { return img.Exchange(e.VHost, e.Name) != nil }
	x.canRehearse = true
	e.DryRun = s.dryRun
	if !e.Passive {
		x.rights = auth.ToDeclareExchange(e.VHost, e.Name, options.PlainTable(e.Arguments))
		x.audit = "declared exchange " + e.Name
	}
	return s.apply(ctx, x, func() error { return s.g.o.Queues.DeclareExchange(ctx, e) })
}

// DeleteExchange deletes an exchange.
func (s *Session) DeleteExchange(ctx context.Context, vhost, name string, ifUnused bool) error {
	x := exchangeChange("exchange.delete", vhost, name, auth.OnExchange(kmsg.ACLOperationDelete, vhost, name))
	x.audit = "deleted exchange " + name
	return s.apply(ctx, x, func() error { return s.g.o.Queues.DeleteExchange(ctx, vhost, name, ifUnused) })
}

// Bind creates a binding.
func (s *Session) Bind(ctx context.Context, b queue.Binding) error {
	x, kind := bindingChange("bind", &b, auth.ToBind(b.VHost, b.Source, b.Target, b.ToExchange))
	x.audit = fmt.Sprintf("bound %s %s to exchange %s with key %s", kind, b.Target, b.Source, b.Key)
	x.canRehearse = true
	b.DryRun = s.dryRun
	return s.apply(ctx, x, func() error { return s.g.o.Queues.Bind(ctx, b, s.client.Owner) })
}

// Unbind removes a binding.
func (s *Session) Unbind(ctx context.Context, b queue.Binding) error {
	x, kind := bindingChange("unbind", &b, auth.ToUnbind(b.VHost, b.Source, b.Target, b.ToExchange))
	x.audit = fmt.Sprintf("unbound %s %s from exchange %s with key %s", kind, b.Target, b.Source, b.Key)
	return s.apply(ctx, x, func() error { return s.g.o.Queues.Unbind(ctx, b, s.client.Owner) })
}

func bindingChange(verb string, b *queue.Binding, rights []auth.Right) (x *change, kind string) {
	rights = auth.WithBindingKey(rights, b.Key)
	if b.ToExchange {
		return exchangeChange("exchange."+verb, b.VHost, b.Source, rights...), "exchange"
	}
	x = exchangeChange("queue."+verb, b.VHost, b.Source, rights...)
	x.queue = b.Target
	return x, "queue"
}
