package definition

import (
	"cmp"
	"maps"
	"math"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// queuePrefetch is the default for federated queues. It is also about what a link takes beyond the demand.
const queuePrefetch = 1000

// Upstream is a broker from which federated exchanges and queues receive messages.
type Upstream struct {
	URIs           []*URI
	ReconnectDelay time.Duration
	TrustUserID    bool
	AddsIDs        bool // an upstream Balsa gives each message an ID for deduplication
	prefetch       int

	// These fields apply to exchanges. Exchange is empty if the upstream one has the same name.
	Exchange string
	MaxHops  int
	// QueueArguments are those of the queue in which the upstream collects the messages.
	QueueArguments wire.Table
	// KeepsQueue is set if that queue stays after its link has ended.
	KeepsQueue bool

	// These fields apply to queues.
	Queue, ConsumerTag string
}

// Prefetch returns the number of unacknowledged messages for the link of an exchange or a queue.
func (u *Upstream) Prefetch(forQueue bool) int {
	if forQueue {
		return cmp.Or(u.prefetch, queuePrefetch)
	}
	return cmp.Or(u.prefetch, defaultPrefetch)
}

// Member is an entry of a set of upstreams.
type Member struct {
	Upstream  string
	overrides map[string]any
}

func readUpstream(o object) *Upstream {
	u := readUpstreamSettings(o)
	u.URIs = o.uris("uri", false)
	o.end()
	return u
}

// readUpstreamSettings reads the keys that a set can override.
func readUpstreamSettings(o object) *Upstream {
	u := &Upstream{
		ReconnectDelay: o.reconnectDelay(), TrustUserID: o.flag("trust-user-id"),
		AddsIDs:  o.flag("add-deduplication-header"),
		prefetch: int(o.number(math.MaxUint16, "prefetch-count")),

		Exchange: o.text("exchange"), MaxHops: max(int(o.number(math.MaxInt16, "max-hops")), 1),
		KeepsQueue: o.choice("resource-cleanup-mode", "default", "never") == "never",

		Queue: o.text("queue"), ConsumerTag: o.text("consumer-tag"),
	}

	u.QueueArguments = wire.Table{}
	for _, key := range []string{"expires", "message-ttl"} {
		if millis := o.number(maxCount, key); millis > 0 {
			u.QueueArguments["x-"+key] = millis
		}
	}
	if kind := o.choice("queue-type", "classic", "quorum"); kind != "" {
		u.QueueArguments["x-queue-type"] = kind
	}

	// These keys have no effect.
	o.flag("bind-nowait")
	o.text("channel-use-mode")
	o.text("ha-policy")
	return u
}

func readSet(p *parser, value any) []Member {
	list, isList := value.([]any)
	if !isList {
		p.fail(`a set is a list such as [{"upstream": "east"}]`)
	}

	members := []Member{}
	for _, entry := range list {
		o := p.object(entry)
		m := Member{Upstream: o.text("upstream"), overrides: maps.Clone(o.values)}
		if m.Upstream == "" {
			p.fail("each entry of a set needs the key upstream")
		}
		readUpstreamSettings(o)
		o.end()

		delete(m.overrides, "upstream")
		members = append(members, m)
	}
	return members
}

// With returns an upstream with the overrides of a member of a set.
func (d *Definition) With(m Member) *Upstream {
	if len(m.overrides) == 0 {
		return d.Upstream
	}

	// Both parts are valid, and the keys do not depend on each other.
	decoded, _ := decode([]byte(d.Value))
	o := new(parser).object(decoded)
	maps.Copy(o.values, m.overrides)
	u := readUpstreamSettings(o)
	u.URIs = d.Upstream.URIs
	return u
}

// Noun returns the name of a component in messages.
func Noun(component string) string {
	switch component {
	case meta.UpstreamComponent:
		return "upstream"
	case meta.UpstreamSetComponent:
		return "set of upstreams"
	}
	return component
}
