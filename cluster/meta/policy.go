package meta

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/pattern"
)

// MaxPolicies bounds the policies of a cluster.
const MaxPolicies = 10_000

// QueuePolicy gives settings to the queues or exchanges of a vhost whose names match. Immutable.
type QueuePolicy struct {
	Pattern    string // a regular expression
	ApplyTo    string // queues, classic_queues, quorum_queues, streams, exchanges or all
	Priority   int32  // the highest matching priority applies
	Definition string // a JSON object: names of arguments without "x-", and their values

	matches *regexp.Regexp // nil if the pattern is invalid; then nothing matches
	unless  *regexp.Regexp // see compilePolicyPattern
	values  map[string]any
}

// Values returns the parsed definition, which must not be modified.
func (p *QueuePolicy) Values() map[string]any { return p.values }

// Policies holds the policies of a cluster, and is nil if there are none. It is immutable, so an unchanged pointer
// means unchanged policies.
type Policies struct {
	byName  map[QueueName]*QueuePolicy
	matched matchCache
	tally   tally
}

// Get returns a policy, or nil.
func (p *Policies) Get(name QueueName) *QueuePolicy {
	if p == nil {
		return nil
	}
	return p.byName[name]
}

// Names lists the policies by vhost and name.
func (p *Policies) Names() []QueueName {
	if p == nil {
		return nil
	}
	return slices.SortedFunc(maps.Keys(p.byName), compareQueueNames)
}

// with returns a copy of the policies in which the named policy is set. A nil policy removes it.
func (p *Policies) with(name QueueName, policy *QueuePolicy) *Policies {
	next := &Policies{byName: map[QueueName]*QueuePolicy{}}
	if p != nil {
		maps.Copy(next.byName, p.byName)
		next.tally = p.tally.fork()
	}
	next.count(name, p.Get(name), -1)
	next.count(name, policy, +1)
	if policy != nil {
		next.byName[name] = policy.parsed()
	} else {
		delete(next.byName, name)
	}
	if len(next.byName) == 0 {
		return nil
	}
	return next
}

// SetPolicy creates or replaces a policy. An empty pattern and definition delete it.
type SetPolicy struct {
	Name   QueueName
	Policy QueuePolicy
}

// parsed returns a copy of the policy with the pattern compiled and the definition decoded. It ignores errors, because
// Check validated both before the policy was proposed.
func (p *QueuePolicy) parsed() *QueuePolicy {
	q := *p
	q.matches, q.unless, _ = compilePolicyPattern(p.Pattern, regexp.Compile)
	q.values, _ = definition(p.Definition)
	return &q
}

func definition(text string) (map[string]any, bool) {
	var values map[string]any
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&values); err != nil {
		return nil, false
	}
	_, ok := plainJSON(values)
	return values, ok
}

// Check validates a policy before it is proposed. Policies in the metadata log are never validated again.
func (p *QueuePolicy) Check() error {
	no := func(format string, args ...any) error { return refuse(kerr.InvalidConfig, format, args...) }
	if _, _, err := compilePolicyPattern(p.Pattern, pattern.CompileSearch); err != nil {
		return no("the pattern of a policy is a regular expression: %v", err)
	}
	if !slices.Contains([]string{"queues", "classic_queues", "quorum_queues", "streams", "exchanges", "all"}, p.ApplyTo) {
		return no("a policy applies to queues, classic_queues, quorum_queues, streams, exchanges or all, not to %.100q", p.ApplyTo)
	}
	values, ok := definition(p.Definition)
	if !ok || len(values) == 0 {
		return no("the definition of a policy is a JSON object such as {\"max-length\": 1000}")
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if slices.Contains(ignoredPolicyKeys, name) {
			continue
		}
		check, known := text, name == AlternateArgument || slices.Contains(federationKeys, name)
		if a := arguments["x-"+name]; a.policy {
			check, known = a.check, true
		}
		if "x-"+name == ConsumerTimeout { // RabbitMQ accepts 0, which has no effect here.
			check = intRange(0, math.MaxInt64)
		}
		if !known {
			return no("a policy cannot set %.100q: this version does not support it", name)
		}
		if err := check(values[name]); err != nil {
			return no("a policy cannot set %s to %v: %v", name, fmt.Sprint(values[name]), err)
		}
	}
	return checkFederation(values)
}

// CheckLevel refuses a policy that an older broker would store without applying it.
func (p *QueuePolicy) CheckLevel(img *Image) error {
	values, _ := definition(p.Definition)
	if values[Deduplication[len("x-"):]] != nil {
		return img.NeedsLevel(GrowthLevel, "Policies for deduplication")
	}
	for name := range values {
		if arguments["x-"+name].needs == HalfCheck {
			return img.NeedsLevel(GrowthLevel, "Policies for the checks of half messages")
		}
	}
	if federationIn(values).Key != "" {
		return img.NeedsLevel(LinksLevel, "Policies for federation")
	}
	if excluded, _ := splitLookaheads(p.Pattern); len(excluded) > 0 {
		return img.NeedsLevel(KeptLevel, "patterns with a lookahead")
	}
	return nil
}

func (c SetPolicy) apply(e *edit) (any, error) {
	img, p := e.img, c.Policy
	if err := img.checkQueuesAllowed(c.Name.VHost); err != nil {
		return nil, err
	}
	old := img.Policies.Get(c.Name)
	deletes := p.Pattern == "" && p.Definition == ""
	switch {
	case c.Name.Name == "" || len(c.Name.Name) > MaxQueueName || len(p.Pattern) > maxStringLength || len(p.ApplyTo) > maxStringLength || len(p.Definition) > MaxArguments:
		return nil, refuse(kerr.InvalidRequest, "a policy has a name of up to %d bytes, a pattern of up to %d and a definition of up to %d", MaxQueueName, maxStringLength, MaxArguments)
	case deletes && old == nil:
		return nil, nil
	case deletes:
		img.Policies = img.Policies.with(c.Name, nil)
		return nil, nil
	case old != nil && old.Pattern == p.Pattern && old.ApplyTo == p.ApplyTo && old.Priority == p.Priority && old.Definition == p.Definition:
		return nil, nil
	case old == nil && img.Policies != nil &&
		img.inCluster(len(img.Policies.byName), img.Policies.tally.all.count) >= MaxPolicies:
		return nil, refuse(kerr.PolicyViolation, "the cluster has %d policies, which is the limit", MaxPolicies)
	}

	next := img.Policies.with(c.Name, &p)
	if err := img.checkRoomAfter(stockPolicies, &next.tally, []string{c.Name.VHost}); err != nil {
		return nil, err
	}
	img.Policies = next
	return nil, nil
}
