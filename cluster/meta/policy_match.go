package meta

import (
	"cmp"
	"maps"
	"strconv"
	"strings"
	"sync"
)

// PolicyOf returns the name and the definition of the policy that matches a queue or a declared stream, or "" and nil if there is
// none. The definition includes the bounds of an operator policy, and must not be changed. No policy matches a topic that Kafka
// clients created.
func (i *Image) PolicyOf(t *Topic) (name string, definition map[string]any) {
	m := i.matchOf(t)
	return m.name, m.definition
}

// MayExpire reports whether a queue has the argument x-expires, or a policy with the key expires.
func (i *Image) MayExpire(t *Topic) bool {
	return t.HasLedger() && (t.Queue.Arguments["x-expires"] != nil || i.matchOf(t).definition["expires"] != nil)
}

func (i *Image) matchOf(t *Topic) match {
	var kind string
	switch q := t.Queue; {
	case q == nil, q.Stream && i.Feature(FeatureBalsa) < TrustLevel:
		return match{}
	case q.Stream:
		kind = "streams"
	case q.Type() == "quorum":
		kind = "quorum_queues"
	default:
		kind = "classic_queues"
	}
	rocketMQ := i.Policies != nil && i.servesRocketMQ(t.Queue) && i.Feature(FeatureBalsa) >= ClosedLevel
	return i.Policies.of(subject{t.Queue.Key(), "queues", kind, rocketMQ})
}

// AlternateExchange returns the alternate exchange that a policy sets for an exchange, or "".
func (i *Image) AlternateExchange(x QueueName) string {
	name, _ := i.Policies.of(subject{x, "exchanges", "exchanges", false}).definition[AlternateArgument].(string)
	return name
}

// EffectiveConfigs returns a topic's settings. For a declared stream, it adds the settings from the stream's policy. If
// both set a retention limit, the lower limit applies. The result must not be changed.
func (i *Image) EffectiveConfigs(t *Topic) map[string]string {
	if t.Queue == nil || !t.Queue.Stream {
		return t.Configs
	}
	_, definition := i.PolicyOf(t)
	asked := Queue{Arguments: map[string]any{}}
	for key, value := range definition {
		asked.Arguments["x-"+key] = value
	}
	configs := maps.Clone(t.Configs)
	for name, value := range asked.ArgumentConfigs() {
		own, err := strconv.ParseInt(strings.TrimSpace(configs[name]), 10, 64)
		if limit, _ := strconv.ParseInt(value, 10, 64); err != nil || own < 0 || limit < own {
			configs[name] = value
		}
	}
	return configs
}

// subject is a queue or an exchange to match policies against. A policy can apply to it if the policy's ApplyTo equals
// the field class, the field kind, or "all".
type subject struct {
	QueueName
	class, kind string
	rocketMQ    bool // see servesRocketMQ
}

// match is the policy that applies to a queue or an exchange. The zero value means that no policy matches.
type match struct {
	name       string
	operator   string // the name of the operator policy
	definition map[string]any
}

// maxCachedMatches bounds a matchCache, which would otherwise keep the name of every temporary queue.
const maxCachedMatches = 100_000

// matchCache remembers matches, so that patterns are evaluated once for each name and never for each message.
type matchCache struct {
	mu    sync.RWMutex // guards known
	known map[subject]match
}

// of returns the policy that applies to a queue or an exchange.
func (p *Policies) of(s subject) match {
	if p == nil {
		return match{}
	}
	c := &p.matched
	c.mu.RLock()
	m, ok := c.known[s]
	c.mu.RUnlock()
	if ok {
		return m
	}
	m = p.search(s, false).bounded(p.search(s, true))
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known == nil || len(c.known) >= maxCachedMatches {
		c.known = map[subject]match{}
	}
	c.known[s] = m
	return m
}

// search finds the matching policy with the highest priority, and breaks ties by name. It searches the operator
// policies if the argument operator is true, and the ordinary policies otherwise.
func (p *Policies) search(s subject, operator bool) (m match) {
	var best *QueuePolicy
	for n, policy := range p.byName {
		applies := policy.ApplyTo == s.class || policy.ApplyTo == s.kind || policy.ApplyTo == "all"
		applies = applies && strings.HasPrefix(n.Name, OperatorPrefix) == operator
		applies = applies && (!s.rocketMQ || policy.namesRocketMQ())
		if n.VHost != s.VHost || !applies || policy.matches == nil || !policy.matches.MatchString(s.Name) {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(best.Priority, policy.Priority), cmp.Compare(n.Name, m.name)) < 0 {
			best, m = policy, match{name: n.Name, definition: policy.values}
		}
	}
	return m
}
