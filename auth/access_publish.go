package auth

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/options"
	"github.com/balsa-broker/balsa/queue/router"
	"github.com/balsa-broker/balsa/queue/rpc"
)

// Publisher checks the messages of one client in one virtual host. It remembers the last exchange and routing key that were allowed,
// until the metadata or the settings change. The zero value is ready. It is used by one goroutine at a time.
type Publisher struct {
	known         bool
	rules         Rules
	version       uint64 // of the metadata: it says which names a queue has
	exchange, key string
	restricted    bool
}

// Check decides whether a client may publish a message, and logs a refusal. If it may not, refused is the exchange or the queue that
// the client named.
func (p *Publisher) Check(g *Guard, id Identity, api, vhost string, m *message.Message) (refused Right, ok bool) {
	if !g.Checks(id) {
		return Right{}, true
	}
	refused, v := p.decide(g, id, vhost, m)
	return refused, g.enforce(id, api, refused, v)
}

func (p *Publisher) decide(g *Guard, id Identity, vhost string, m *message.Message) (Right, verdict) {
	settings, img := g.o.Config(), g.o.Image()
	q := inquiry{g: g, img: img, principal: id.Principal, host: id.Host}
	entrance := OnExchange(kmsg.ACLOperationWrite, vhost, m.Exchange)
	if m.Exchange == "" {
		if rpc.IsMailbox(m.RoutingKey) { // the name cannot be guessed, so a client that knows it may reply
			return Right{}, verdict{ground: noResource}
		}
		entrance = directly(vhost, m.RoutingKey)
	}
	v := verdict{ground: allowedByRule}
	now := Publisher{known: true, rules: Rules{img.ACLs, settings}, version: img.Version, exchange: m.Exchange, restricted: p.restricted}
	if m.Exchange == "" {
		now.key = m.RoutingKey
	}
	if *p != now {
		q.open = settings.AllowWithoutACL()
		if v = q.decide(entrance); !v.allows() {
			return entrance, v
		}
		now.restricted = q.restricted(vhost)
		*p = now
	}
	if m.Exchange == "" {
		more, _ := router.MoreKeys(m.Properties) // malformed headers are refused when the message is routed
		for _, key := range more {
			q.open = settings.AllowWithoutACL()
			if v := q.decide(directly(vhost, key)); !v.allows() {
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

// directly is the permission to publish to a queue through the default exchange.
func directly(vhost, name string) Right {
	r := OnQueue(kmsg.ACLOperationWrite, vhost, name)
	r.direct = true
	return r
}

// ChecksRecords reports whether the content of a client's records decides where they may go: the topic is a queue that passes messages
// on, and a rule denies the client Write in its virtual host. Each record then has to pass CheckRecord.
func (g *Guard) ChecksRecords(id Identity, t *meta.Topic) bool {
	if !t.HasLedger() || !g.Checks(id) {
		return false
	}
	q := g.inquire(id)
	return q.restricted(t.Queue.VHost) && len(options.Routes(q.img, t)) > 0
}

// CheckRecord decides whether a client may write a message straight into the topic of a queue, given where the queue can send it next.
func (g *Guard) CheckRecord(id Identity, api string, t *meta.Topic, m *message.Message) bool {
	q := g.inquire(id)
	v := q.walk(t.Queue.VHost, m.Properties, func(w *walk) {
		w.arrive(step{topic: t, exchange: m.Exchange, key: m.RoutingKey})
		if keys, hidden := m.BCC.([]any); hidden { // a dead letter is routed by these keys, too
			for _, key := range keys {
				if key, ok := key.(string); ok {
					w.arrive(step{topic: t, exchange: m.Exchange, key: key})
				}
			}
		}
	})
	return !v.denies() || g.enforce(id, api, OnRecords(kmsg.ACLOperationWrite, t.Name), v)
}

// MayClaim reports whether a client may set the user_id property of a message to a name. Consumers trust that property, so an
// authenticated client may only name itself. An anonymous client cannot prove any name. It is refused all of them if the other clients
// have to authenticate, and the names of the cluster's users if permissions are enforced.
func (g *Guard) MayClaim(id Identity, user string) bool {
	if id.Operator {
		return true
	}
	if id.Principal != Anonymous {
		return strings.TrimPrefix(id.Principal, "User:") == user
	}
	settings := g.o.Config()
	if !slices.ContainsFunc(settings.ClientListeners(), settings.IsOpen) {
		return false
	}
	if g.Everything(id) {
		return true
	}
	users := g.o.Image().Users
	return !g.super(Identity{Principal: "User:" + user}) && (users == nil || users.ByName[user] == nil)
}

// MayCopy reports whether a client may write records with the user_id of others, as a tool that mirrors topics does.
func (g *Guard) MayCopy(id Identity) bool {
	return g.super(id) || (id.Principal == Anonymous && g.Everything(id))
}
