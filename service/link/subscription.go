package link

// A link whose source is an exchange has a durable queue there, which collects messages while the link is down:
//
//	exchange ══ bindings ══► internal fanout exchange ─► queue ─► link
//
// AMQP cannot list bindings, but deleting the internal exchange removes all of them. Each connection therefore builds
// that exchange anew, and a second one carries the messages meanwhile.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/link/definition"
)

const (
	// These suffixes turn the name of the queue into those of the internal exchanges.
	currentSuffix, interimSuffix = " current", " interim"
	// boundFrom is the argument that lists the clusters through which a binding has come, the nearest first.
	boundFrom = "x-bound-from"

	unsubscribeTime = 5 * time.Second
	// Somebody may delete bindings at the source, so all are repeated at this interval, and later if they are many.
	rebindEvery, rebindPerBinding = 5 * time.Second, 20 * time.Millisecond
)

// subscription describes the queue of a link at its source.
type subscription struct {
	exchange, queue string
	arguments       wire.Table
	create          any  // the method that declares a missing exchange, or nil
	stays           bool // the queue outlasts the link
}

// binding is a binding at the source. Its arguments are an encoded table.
type binding struct{ key, arguments string }

// subscriptionQueue shortens a name that leaves no room for a suffix.
func subscriptionQueue(name string) string {
	const longest = meta.MaxQueueName - len(currentSuffix)
	if len(name) <= longest {
		return name
	}
	digest := fmt.Sprintf(" %016x", xxhash.Sum64String(name))
	return strings.ToValidUTF8(name[:longest-len(digest)], "") + digest
}

// prepare makes sure that the exchange exists, and returns the end that names the queue.
func (s *subscription) prepare(ctx context.Context, at *endpoint) (definition.End, error) {
	find := &wire.ExchangeDeclare{Exchange: s.exchange, Type: "direct", Passive: true}
	client, _, err := at.connectAndFind(ctx, amqpclient.Options{}, find, s.create)
	if err != nil {
		return definition.End{}, err
	}
	closeClient(client)

	arguments := wire.Table{purposeArgument: purpose}
	maps.Copy(arguments, s.arguments)
	return definition.End{Queue: s.queue, QueueArguments: arguments}, nil
}

// subscribe replaces all bindings of the link's queue. No message is missed, wherever it is interrupted.
func (s *source091) subscribe(ctx context.Context) error {
	s.bound = s.wantedBindings(s.r.s.node.Image())
	current, interim := s.queue+currentSuffix, s.queue+interimSuffix
	for _, step := range []struct{ build, remove string }{{interim, current}, {current, interim}} {
		s.client.Cast(&wire.ExchangeDeclare{
			Exchange: step.build, Type: "fanout", Durable: true, AutoDelete: true, Internal: true, NoWait: true,
			Arguments: wire.Table{purposeArgument: purpose},
		})
		s.client.Cast(&wire.QueueBind{Queue: s.queue, Exchange: step.build, NoWait: true})
		s.bind(step.build, s.bound, nil)

		_, err := amqpclient.Call[*wire.ExchangeDeleteOk](ctx, s.client, &wire.ExchangeDelete{Exchange: step.remove})
		if err != nil {
			return err
		}
	}
	return nil
}

// bind adds the wanted bindings to an internal exchange, and removes those that it no longer needs.
func (s *source091) bind(internal string, wanted, before map[binding]bool) {
	exchange := s.r.spec.subscription.exchange
	for b := range wanted {
		if !before[b] {
			s.client.Cast(&wire.ExchangeBind{
				Destination: internal, Source: exchange, RoutingKey: b.key, Arguments: decodeTable(b.arguments),
				NoWait: true,
			})
		}
	}
	for b := range before {
		if !wanted[b] {
			s.client.Cast(&wire.ExchangeUnbind{
				Destination: internal, Source: exchange, RoutingKey: b.key, Arguments: decodeTable(b.arguments),
				NoWait: true,
			})
		}
	}
}

// followBindings keeps the bindings at the source current until ctx ends. A refusal ends the connection.
func (s *source091) followBindings(ctx context.Context) error {
	node, id, internal := s.r.s.node, s.r.spec.id, s.queue+currentSuffix
	rebind := time.NewTimer(rebindEvery)
	defer rebind.Stop()

	var seen *meta.Exchange
	for {
		// Only a federated exchange has bindings that change. An unchanged one has the same pointer.
		var changed <-chan struct{}
		if s.r.spec.upstream != nil {
			changed = node.Changed()
			img := node.Image()
			if x := img.Exchange(id.VHost, id.Name); x != seen && x != nil {
				began, wanted := time.Now(), s.wantedBindings(img)
				s.bind(internal, wanted, s.bound)
				seen, s.bound = x, wanted
				_ = retry.Sleep(ctx, planPause*time.Since(began)) // The select checks ctx.
			}
		}

		select {
		case <-changed:
		case <-rebind.C:
			s.client.Cast(&wire.QueueBind{Queue: s.queue, Exchange: internal, NoWait: true})
			s.bind(internal, s.bound, nil)
			rebind.Reset(max(rebindEvery, time.Duration(len(s.bound))*rebindPerBinding))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// wantedBindings returns the one binding of a shovel, or those of a federated exchange.
func (s *source091) wantedBindings(img *meta.Image) map[binding]bool {
	link := s.r.spec
	if link.upstream == nil {
		return map[binding]bool{{key: describeEnd(link.from.End).Key}: true}
	}

	wanted := map[binding]bool{}
	if x := img.Exchange(link.id.VHost, link.id.Name); x != nil {
		for b := range x.Bindings.All() {
			arguments := decodeTable(b.Arguments)
			if link.extendBinding(arguments, s.origin) {
				wanted[binding{b.Key, string(fieldtable.Append(nil, arguments))}] = true
			}
		}
	}
	return wanted
}

// extendBinding adds this cluster to the path of a binding, and reports whether the binding travels on to an upstream.
// It goes as far as a message could come from, and never back to a cluster through which it has passed.
func (link *spec) extendBinding(arguments wire.Table, upstream origin) bool {
	hops := int64(link.upstream.MaxHops)
	path, _ := arguments[boundFrom].([]any)
	if len(path) > 0 {
		nearest, _ := path[0].(wire.Table)
		allowed, _ := fieldtable.Integer(nearest["hops"])
		hops = min(hops, allowed-1)
	}
	if hops <= 0 || hasVisited(path, upstream.cluster, upstream.uri.VHost) {
		return false
	}

	arguments[boundFrom] = slices.Insert(path, 0, any(wire.Table{
		"cluster-name": link.cluster, "vhost": link.id.VHost, "exchange": link.id.VHost + ":" + link.id.Name,
		"hops": int16(hops),
	}))
	return true
}

// subscriptionEndsWith reports whether the link's queue at the source is no longer needed once its next version, which
// is nil after a deletion, has replaced it.
func (link *spec) subscriptionEndsWith(next *spec) bool {
	if link.subscription == nil || link.subscription.stays || !link.mayConnect {
		return false
	}
	isKept := func(u *definition.URI) bool { return slices.ContainsFunc(next.from.URIs, u.SamePlace) }
	return !link.sharesQueueName(next) || !slices.ContainsFunc(link.from.URIs, isKept)
}

func (link *spec) sharesQueueName(next *spec) bool {
	return next != nil && next.subscription != nil && next.subscription.queue == link.subscription.queue
}

// passesQueueOn reports whether the link's successor uses the same queue through another address.
func (r *run) passesQueueOn(ctx context.Context) (bool, error) {
	next := r.successor
	if !r.spec.sharesQueueName(next) {
		return false, nil
	}
	if !next.mayConnect {
		return false, errors.New("its new source may be the same broker")
	}

	var places []string
	for _, at := range []*endpoint{r.from, {s: r.s, link: next, uris: next.from.URIs}} {
		client, err := at.connect(ctx, amqpclient.Options{})
		if err != nil {
			return false, fmt.Errorf("its new source may be the same broker: %w", err)
		}
		places = append(places, client.ClusterName()+"\x00"+at.uri().VHost)
		closeClient(client)
	}
	return places[0] == places[1], nil
}

// unsubscribe ends the link's subscription. A queue with messages stays, so that a mistake in a policy loses none.
func (r *run) unsubscribe() {
	ctx, cancel := context.WithTimeoutCause(r.alive, unsubscribeTime, errNoAnswer)
	defer cancel()
	queue := r.spec.subscription.queue

	var left uint32
	passed, err := r.passesQueueOn(ctx)
	if err == nil && !passed {
		left, err = removeSubscription(ctx, r.from, queue)
	}
	switch {
	case err != nil && replyCode(err) != wire.NotFound:
		r.log.Warn("A link that has ended cannot delete its queue at the source, which may keep growing",
			"source", r.from.uri().Shown, "queue", queue, "err", err)
	case left > 0:
		r.log.Warn("A link that has ended leaves its queue at the source, because the queue has messages",
			"source", r.from.uri().Shown, "queue", queue, "messages", left)
	}
}

func removeSubscription(ctx context.Context, at *endpoint, queue string) (left uint32, _ error) {
	client, err := at.connect(ctx, amqpclient.Options{})
	if err != nil {
		return 0, err
	}
	defer closeClient(client)

	// Another cluster of the same name may have taken the queue over.
	find := &wire.QueueDeclare{Queue: queue, Passive: true}
	q, err := call[*wire.QueueDeclareOk](ctx, client, find)
	if err != nil || q.ConsumerCount > 0 {
		return 0, err
	}

	// RabbitMQ's quorum queues have no conditional deletion, so count after the last message can have arrived.
	client.Cast(&wire.ExchangeDelete{Exchange: queue + currentSuffix, NoWait: true})
	client.Cast(&wire.ExchangeDelete{Exchange: queue + interimSuffix, NoWait: true})
	if q, err = call[*wire.QueueDeclareOk](ctx, client, find); err != nil {
		return 0, err
	}
	if q.MessageCount > 0 {
		return q.MessageCount, nil
	}
	_, err = call[*wire.QueueDeleteOk](ctx, client, &wire.QueueDelete{Queue: queue})
	return 0, err
}
