package meta

import (
	"cmp"
	"maps"
	"slices"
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

// TiedPolicies returns the policy of a queue, and another matching one that has the same priority, or "".
func (i *Image) TiedPolicies(t *Topic) (winner, other string) {
	m := i.matchOf(t)
	return m.name, m.tied
}

func (i *Image) matchOf(t *Topic) match {
	s, ok := i.subjectOf(t)
	if !ok {
		return match{}
	}
	return i.Policies.of(s)
}

// subjectOf returns false for a topic to which no policy can apply.
func (i *Image) subjectOf(t *Topic) (subject, bool) {
	var kind string
	switch q := t.Queue; {
	case q == nil, q.Stream && i.Feature(FeatureBalsa) < TrustLevel:
		return subject{}, false
	case q.Stream:
		kind = "streams"
	case q.Type() == "quorum":
		kind = "quorum_queues"
	default:
		kind = "classic_queues"
	}
	rocketMQ := i.Policies != nil && i.servesRocketMQ(t) && i.Feature(FeatureBalsa) >= ClosedLevel
	return subject{t.Queue.Key(), "queues", kind, rocketMQ, i.Feature(FeatureBalsa) >= KeptLevel}, true
}

func (i *Image) matchOfExchange(x QueueName) match {
	return i.Policies.of(subject{QueueName: x, class: "exchanges", kind: "exchanges"})
}

// ExchangePolicy returns the name of the policy that matches an exchange, or "".
func (i *Image) ExchangePolicy(x QueueName) string { return i.matchOfExchange(x).name }

// AlternateExchange returns the alternate exchange that a policy sets for an exchange, or "".
func (i *Image) AlternateExchange(x QueueName) string {
	name, _ := i.matchOfExchange(x).definition[AlternateArgument].(string)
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
	typed       bool // it skips the policies that have one of its foreignKeys, or were not written for it
}

// match is the policy that applies to a queue or an exchange. The zero value means that no policy matches.
type match struct {
	name       string
	operator   string // the name of the operator policy
	tied       string // the next matching policy, if it has the same priority
	definition map[string]any
	bounds     map[string]any // the definition of the operator policy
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
	var names []QueueName
	for n, policy := range p.byName {
		if n.VHost != s.VHost || strings.HasPrefix(n.Name, OperatorPrefix) != operator {
			continue
		}
		if policy.selects(s) && (!s.typed || policy.foreignKey(s.kind) == "") && (operator || !policy.spares(s)) {
			names = append(names, n)
		}
	}
	if len(names) == 0 {
		return match{}
	}

	slices.SortFunc(names, func(a, b QueueName) int {
		return cmp.Or(cmp.Compare(p.byName[b].Priority, p.byName[a].Priority), cmp.Compare(a.Name, b.Name))
	})
	best := p.byName[names[0]]
	m = match{name: names[0].Name, definition: best.values}
	if len(names) > 1 && p.byName[names[1]].Priority == best.Priority {
		m.tied = names[1].Name
	}
	return m
}

// selects reports whether a policy's ApplyTo and pattern select a queue or an exchange.
func (p *QueuePolicy) selects(s subject) bool {
	applies := p.ApplyTo == s.class || p.ApplyTo == s.kind || p.ApplyTo == "all"
	if !applies || !p.matchesName(s.Name) {
		return false
	}
	return p.namesRocketMQ() || (!s.rocketMQ && (!s.typed || p.matchesOrigins(s.Name)))
}
