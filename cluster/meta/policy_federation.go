package meta

import (
	"regexp"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/pattern"
)

// The keys with which a policy federates its exchanges and queues. A policy can have only one of them.
const (
	FederateWithUpstream = "federation-upstream"
	FederateWithSet      = "federation-upstream-set"
	FederateWithPattern  = "federation-upstream-pattern"
)

var federationKeys = []string{FederateWithUpstream, FederateWithSet, FederateWithPattern}

// Federation selects the upstreams of an exchange or a queue. The zero value selects none.
type Federation struct{ Key, Value string }

// Pattern compiles the value of FederateWithPattern.
func (f Federation) Pattern() (*regexp.Regexp, error) { return pattern.CompileSearch(f.Value) }

func federationIn(definition map[string]any) Federation {
	for _, key := range federationKeys {
		if value, ok := definition[key].(string); ok {
			return Federation{key, value}
		}
	}
	return Federation{}
}

// checkFederation validates the keys of a definition together.
func checkFederation(definition map[string]any) error {
	f := federationIn(definition)
	for _, key := range federationKeys {
		if definition[key] != nil && key != f.Key {
			return refuse(kerr.InvalidConfig, "a policy cannot set both %s and %s", f.Key, key)
		}
	}
	if f.Key != FederateWithPattern {
		return nil
	}
	if _, err := f.Pattern(); err != nil {
		return refuse(kerr.InvalidConfig, "%s is a regular expression: %v", f.Key, err)
	}
	return nil
}

// FederatedVHosts returns the virtual hosts in which a policy selects upstreams.
func (p *Policies) FederatedVHosts() map[string]bool {
	if p == nil {
		return nil
	}
	vhosts := map[string]bool{}
	for name, policy := range p.byName {
		if federationIn(policy.values).Key != "" {
			vhosts[name.VHost] = true
		}
	}
	return vhosts
}

// FederationOfExchange returns the upstreams that the policy of an exchange selects.
func (i *Image) FederationOfExchange(x QueueName) Federation {
	return federationIn(i.matchOfExchange(x).definition)
}

// FederationOfQueue returns the upstreams that the policy of a queue selects.
func (i *Image) FederationOfQueue(t *Topic) Federation { return federationIn(i.matchOf(t).definition) }
