package link

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/link/definition"
	"github.com/balsa-broker/balsa/service/queue/options"
)

const (
	// maxFederated limits the federation links of a virtual host, because one policy can match any number of names.
	maxFederated = 1000
	// allUpstreams is the set that every virtual host has.
	allUpstreams = "all"
	// purposeArgument marks the queues and exchanges that exist only for a link. No policy federates them.
	purposeArgument, purpose = "x-internal-purpose", "federation"
)

// downstream is an exchange or a queue whose policy selects upstreams.
type downstream struct {
	name       meta.QueueName
	federation meta.Federation
	exchange   *meta.Exchange // exactly one of these two is set
	queue      *meta.Topic
}

func (d downstream) kind() string {
	if d.queue != nil {
		return api.LinkQueue
	}
	return api.LinkExchange
}

// downstreams lists the federated exchanges and queues of some virtual hosts, in the same order on every broker.
func downstreams(img *meta.Image, vhosts map[string]bool) (all []downstream) {
	for vhost := range vhosts {
		for _, name := range img.ExchangeNames(vhost) {
			x, key := img.Exchange(vhost, name), meta.QueueName{VHost: vhost, Name: name}
			if f := img.FederationOfExchange(key); f.Key != "" && name != "" && !x.Internal {
				all = append(all, downstream{name: key, federation: f, exchange: x})
			}
		}
	}
	for t := range img.Queues() {
		q := t.Queue
		if !vhosts[q.VHost] || q.Stream || q.Exclusive || q.BrokerOnly || q.Arguments[purposeArgument] == purpose {
			continue
		}
		if f := img.FederationOfQueue(t); f.Key != "" {
			all = append(all, downstream{name: q.Key(), federation: f, queue: t})
		}
	}

	slices.SortFunc(all, func(a, b downstream) int {
		return cmp.Or(cmp.Compare(a.name.Name, b.name.Name), cmp.Compare(a.kind(), b.kind()))
	})
	return all
}

// addFederation adds a link for each downstream and each upstream that its policy selects.
func addFederation(links plan, img *meta.Image, entries map[meta.ParameterKey]*entry, vhosts map[string]bool) {
	type selection struct {
		vhost      string
		federation meta.Federation
	}
	selected, count := map[selection][]definition.Member{}, map[string]int{}

	for _, d := range downstreams(img, vhosts) {
		vhost := d.name.VHost
		key := selection{vhost, d.federation}
		if _, known := selected[key]; !known {
			selected[key] = selectUpstreams(entries, vhost, d.federation)
		}

		// The first link beyond the limit stands for all further ones.
		for _, m := range selected[key] {
			if count[vhost] > maxFederated {
				break
			}
			count[vhost]++
			e := entries[meta.ParameterKey{Component: meta.UpstreamComponent, VHost: vhost, Name: m.Upstream}]
			link := federationSpec(img, d, m, e)
			if count[vhost] > maxFederated {
				link.standing = refused("a virtual host can have %d federation links, so this one and those with "+
					"later names do not run", maxFederated)
			}
			links.add(link)
		}
	}
}

// selectUpstreams resolves the key of a policy. A name that does not exist stays in the result, so that it is reported.
func selectUpstreams(entries map[meta.ParameterKey]*entry, vhost string, f meta.Federation) []definition.Member {
	matches := func(string) bool { return true }
	switch {
	case f.Key == meta.FederateWithPattern:
		pattern, err := f.Pattern()
		matches = func(name string) bool { return err == nil && pattern.MatchString(name) }
	case f.Key == meta.FederateWithUpstream:
		return []definition.Member{{Upstream: f.Value}}
	case f.Value != allUpstreams:
		set := entries[meta.ParameterKey{Component: meta.UpstreamSetComponent, VHost: vhost, Name: f.Value}]
		if set == nil || set.Definition == nil {
			return []definition.Member{{}}
		}
		return set.Set
	}

	var members []definition.Member
	for key := range entries {
		if key.Component == meta.UpstreamComponent && key.VHost == vhost && matches(key.Name) {
			members = append(members, definition.Member{Upstream: key.Name})
		}
	}
	slices.SortFunc(members, func(a, b definition.Member) int { return cmp.Compare(a.Upstream, b.Upstream) })
	return members
}

// federationSpec returns the link from one upstream, whose entry is nil if it does not exist.
func federationSpec(img *meta.Image, d downstream, m definition.Member, e *entry) *spec {
	link := &spec{
		id:      api.LinkID{VHost: d.name.VHost, Kind: d.kind(), Name: d.name.Name, Upstream: m.Upstream},
		cluster: img.ClusterName(), deleteAfter: definition.Never, queue: d.queue,
	}
	link.to.End = definition.End{
		URIs: []*definition.URI{definition.LocalURI(d.name.VHost)}, Protocol: definition.AMQP091, Predeclared: true,
	}
	switch {
	case m.Upstream == "":
		link.standing = refused("the policy names the set of upstreams %q, which does not exist", d.federation.Value)
		return link
	case e == nil:
		link.standing = refused("the upstream %q does not exist", m.Upstream)
		return link
	case e.Definition == nil:
		link.standing = e.standing
		return link
	}

	u := e.With(m)
	link.standing, link.upstream, link.reconnectDelay = e.standing, u, u.ReconnectDelay
	link.version = fmt.Sprint(m)
	link.from.End = definition.End{URIs: u.URIs, Protocol: definition.AMQP091}
	link.from.Prefetch = u.Prefetch(d.queue != nil)
	link.from.ConsumerArguments = wire.Table{}
	if u.AddsIDs {
		link.from.ConsumerArguments[options.AddIDs] = true
	}
	if d.queue != nil {
		link.federateQueue(d)
	} else {
		link.federateExchange(d)
	}

	if link.id.UpstreamName == d.name.Name && slices.ContainsFunc(u.URIs, link.to.URIs[0].SamePlace) {
		link.standing = refused("the %s is its own upstream", d.kind())
	}
	return link
}

// federateQueue makes the link consume from the upstream queue, behind that queue's own consumers.
func (link *spec) federateQueue(d downstream) {
	link.id.UpstreamName = cmp.Or(link.upstream.Queue, d.name.Name)
	link.version += d.queue.ID.String()

	link.from.Queue, link.to.Queue = link.id.UpstreamName, d.name.Name
	link.from.QueueArguments = wire.Table(d.queue.Queue.Arguments)
	link.from.ConsumerTag = cmp.Or(link.upstream.ConsumerTag, "federation-link-"+link.id.Upstream)
	link.from.ConsumerArguments["x-priority"] = int64(-1)
}

// federateExchange makes the link subscribe to the upstream exchange, with a queue that has RabbitMQ's name.
func (link *spec) federateExchange(d downstream) {
	name := cmp.Or(link.upstream.Exchange, d.name.Name)
	link.id.UpstreamName = name
	link.from.Exchange, link.to.Exchange = &name, &d.name.Name
	link.to.DropUnroutable = true

	queue := "federation: " + name + " -> " + link.cluster
	if link.from.URIs[0].VHost != d.name.VHost {
		queue += ":" + d.name.VHost + ":" + d.name.Name
	} else if name != d.name.Name {
		queue += ":" + d.name.Name
	}
	link.subscription = &subscription{
		exchange: name, queue: subscriptionQueue(queue), arguments: link.upstream.QueueArguments,
		stays: link.upstream.KeepsQueue,
		create: &wire.ExchangeDeclare{
			Exchange: name, Type: d.exchange.Type, Durable: true, Arguments: decodeTable(d.exchange.Arguments),
		},
	}
}

// decodeTable decodes the arguments that the metadata has for an exchange or a binding. The result is never nil.
func decodeTable(encoded string) wire.Table {
	if t, _, err := fieldtable.Read([]byte(encoded)); err == nil && t != nil {
		return t
	}
	return wire.Table{}
}
