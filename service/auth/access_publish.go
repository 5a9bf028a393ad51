package auth

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Publisher authorizes the messages of one client in one virtual host. It caches the last allowed exchange and routing
// key until the metadata or settings change. The zero value is ready to use. It is not safe for concurrent use.
type Publisher struct {
	known         bool
	rules         Rules
	version       uint64 // metadata version, which determines a queue's names
	exchange, key string
	restricted    bool
	strict        bool        // only allow rules grant a permission, as for an explanation
	keys          namePattern // the routing keys that a topic permission allows, if limitsKeys is set
	limitsKeys    bool

	// With these settings and this metadata version, no rule applies to the client.
	uncheckedWith *config.Broker
	uncheckedAt   uint64
}

// Check reports whether a client may publish a message, and logs a denial. After a denial, refused is the Write
// permission on the exchange or queue that the client named.
func (p *Publisher) Check(g *Guard, id Identity, api, vhost string, m *message.Message) (refused Right, ok bool) {
	settings, version := g.o.Config(), g.o.Image().Version
	if (p.uncheckedWith == settings && p.uncheckedAt == version) || p.needsNoDecision(g, m) {
		return Right{}, true
	}
	if !g.Checks(id) {
		p.uncheckedWith, p.uncheckedAt = settings, version
		return Right{}, true
	}
	refused, v := p.decide(g, id, vhost, m)
	return refused, g.enforce(id, api, refused, v)
}

// needsNoDecision is true for most messages: the cached decision applies, and no rule depends on anything else.
func (p *Publisher) needsNoDecision(g *Guard, m *message.Message) bool {
	if !p.known || p.limitsKeys || p.restricted || !p.isFor(g.o.Image(), g.o.Config(), m) {
		return false
	}
	if m.Exchange != "" {
		return true
	}
	more, _ := router.MoreKeys(m.Properties)
	return len(more) == 0
}

// isFor reports whether the cached decision is about the exchange or queue that a message names.
func (p *Publisher) isFor(img *meta.Image, settings *config.Broker, m *message.Message) bool {
	return p.known && p.version == img.Version && p.exchange == m.Exchange &&
		(m.Exchange != "" || p.key == m.RoutingKey) && p.rules == rulesOf(img, settings)
}

// MayPublish is like Publisher.Check, but logs and counts no denial.
func (g *Guard) MayPublish(id Identity, vhost string, m *message.Message) bool {
	if !g.Checks(id) {
		return true
	}
	_, v := new(Publisher).decide(g, id, vhost, m)
	return g.lets(v)
}

func (p *Publisher) decide(g *Guard, id Identity, vhost string, m *message.Message) (Right, verdict) {
	settings, img := g.o.Config(), g.o.Image()
	q := g.strictEvaluator(img, id)
	decide := func(r Right) verdict { // The settings are read only if the cached decision does not apply.
		q.open, q.lenient = settings.AllowWithoutACL(), !p.strict && !g.needsAllowRule(id)
		return q.decide(r)
	}
	entrance := OnExchange(kmsg.ACLOperationWrite, vhost, m.Exchange)
	if m.Exchange == "" {
		if rpc.IsMailbox(m.RoutingKey) { // a reply address cannot be guessed, so any client that knows it may reply
			return Right{}, verdict{ground: noResource}
		}
		entrance = directly(vhost, m.RoutingKey)
	}
	v := verdict{ground: allowedByRule}
	if !p.isFor(img, settings, m) {
		if v = decide(entrance); !v.allows() {
			return entrance, v
		}
		topic, applies := q.topicPermission(vhost, m.Exchange)
		*p = Publisher{
			known: true, rules: rulesOf(img, settings), version: img.Version, exchange: m.Exchange, key: m.RoutingKey,
			restricted: q.restricted(vhost), keys: topic.write, limitsKeys: applies,
		}
	}
	if p.limitsKeys {
		more, _ := router.MoreKeys(m.Properties)
		refused := func(key string) bool { return !p.keys.matches(key) }
		if refused(m.RoutingKey) || slices.ContainsFunc(more, refused) {
			return entrance, verdict{ground: keyNotPermitted}
		}
	}
	if m.Exchange == "" {
		more, _ := router.MoreKeys(m.Properties) // malformed headers are refused when the message is routed
		for _, key := range more {
			if v := decide(directly(vhost, key)); !v.allows() {
				return directly(vhost, key), v
			}
		}
	}
	if p.restricted {
		further := q.walk(vhost, m.Properties, func(w *walk) { w.route(step{exchange: m.Exchange, key: m.RoutingKey}) })
		if further.denies() {
			return entrance, further
		}
	}
	return entrance, v
}

// directly returns the permission to publish to a queue through the default exchange.
func directly(vhost, name string) Right {
	r := OnQueue(kmsg.ACLOperationWrite, vhost, name)
	r.direct = true
	return r
}

// ChecksRecords reports whether each of a client's records must pass CheckRecord. This is necessary if the topic is a
// queue that can route messages onward, and a rule denies the client Write somewhere in the queue's virtual host.
func (g *Guard) ChecksRecords(id Identity, t *meta.Topic) bool {
	if !t.HasLedger() || !g.Checks(id) {
		return false
	}
	q := g.evaluatorFor(id)
	return q.restricted(t.Queue.VHost) && len(options.Routes(q.img, t)) > 0
}

// CheckRecord reports whether a client may write a message directly to a queue's topic. It checks the deny rules of
// every queue to which the message can be routed from there.
func (g *Guard) CheckRecord(id Identity, api string, t *meta.Topic, m *message.Message) bool {
	q := g.evaluatorFor(id)
	v := q.walk(t.Queue.VHost, m.Properties, func(w *walk) {
		w.arrive(step{topic: t, exchange: m.Exchange, key: m.RoutingKey})
		if keys, hidden := m.BCC.([]any); hidden { // BCC keys also route a dead-lettered message
			for _, key := range keys {
				if key, ok := key.(string); ok {
					w.arrive(step{topic: t, exchange: m.Exchange, key: key})
				}
			}
		}
	})
	return !v.denies() || g.enforce(id, api, OnRecords(kmsg.ACLOperationWrite, t.Name), v)
}

// MayAnnotate reports whether a consumer may add headers to the messages of a queue. Headers can steer a dead-lettered
// message, so no deny rule may apply to any queue that it can reach.
func (g *Guard) MayAnnotate(id Identity, vhost, queue string) bool {
	q := g.evaluatorFor(id)
	t := q.img.Queue(vhost, queue)
	if t == nil || !g.ChecksRecords(id, t) {
		return true
	}
	v := q.walk(vhost, nil, func(w *walk) {
		w.anyHeaders = true
		for _, route := range options.Routes(q.img, t) {
			w.take(route, step{anyKey: true})
		}
	})
	return !v.denies() || g.enforce(id, "modified", OnRecords(kmsg.ACLOperationWrite, t.Name), v)
}

// MayClaim reports whether a client may set a message's user_id to user. Consumers trust that property, so an
// authenticated client may use only its own name. An anonymous client may not set user_id if all listeners require
// authentication. If ACLs are enforced, it may not use the name of an existing user.
func (g *Guard) MayClaim(id Identity, user string) bool {
	if id.Operator {
		return true
	}
	if !id.IsAnonymous() {
		return id.LocalName() == user
	}
	settings := g.o.Config()
	if !slices.ContainsFunc(settings.ClientListeners(), settings.IsOpen) {
		return false
	}
	if g.Everything(id) {
		return true
	}
	img := g.o.Image()
	return !g.super(Identity{Principal: "User:" + user}) && img.User(img.StoredUser(user)) == nil
}

// MayCopy reports whether a client may write records with other users' names in user_id, as a tool that mirrors topics
// does.
func (g *Guard) MayCopy(id Identity) bool {
	return g.super(id) || (id.Principal == Anonymous && g.Everything(id)) || g.HasTag(id, ImpersonatorTag)
}
