package topology

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// Policy gives settings to the queues or exchanges of a vhost whose names match its pattern.
type Policy struct {
	VHost, Name string
	Pattern     string // a regular expression
	ApplyTo     string // queues, classic_queues, quorum_queues, streams, exchanges or all; empty: all
	Priority    int32  // of several matching policies, the highest priority wins
	Definition  map[string]any
	Operator    bool // an operator policy limits the values from arguments and ordinary policies
}

// Key returns the key under which the metadata stores the policy.
func (p Policy) Key() meta.QueueName {
	if p.Operator {
		return meta.QueueName{VHost: p.VHost, Name: meta.OperatorPrefix + p.Name}
	}
	return meta.QueueName{VHost: p.VHost, Name: p.Name}
}

// Command validates the policy, and returns the command that stores it.
func (p Policy) Command(img *meta.Image) (c meta.SetPolicy, err error) {
	definition, err := json.Marshal(p.Definition)
	if err != nil {
		return c, refusal.Errorf(refusal.Invalid, "the definition of policy '%s': %v", p.Name, err)
	}
	policy := meta.QueuePolicy{
		Pattern: p.Pattern, ApplyTo: cmp.Or(p.ApplyTo, "all"), Priority: p.Priority, Definition: string(definition),
	}
	if err := cmp.Or(policy.Check(), policy.CheckLevel(img)); err != nil {
		return c, refusal.Of(err)
	}
	if p.Name == "" || strings.HasPrefix(p.Name, meta.OperatorPrefix) {
		return c, refusal.Errorf(refusal.Invalid, "%q is not a valid name for a policy", p.Name)
	}
	if p.Operator {
		if err := policy.CheckOperator(); err != nil {
			return c, refusal.Of(err)
		}
	}
	return meta.SetPolicy{Name: p.Key(), Policy: policy}, nil
}

// SetPolicy creates or replaces a policy.
func (s *Topology) SetPolicy(ctx context.Context, p Policy) error {
	command, err := p.Command(s.Node.Image())
	if err != nil {
		return err
	}
	return s.change(ctx, command)
}

// SetPolicies applies results of Policy.Command with one change of the metadata, so that no queue ever has only some of
// them.
func (s *Topology) SetPolicies(ctx context.Context, policies []meta.SetPolicy) error {
	var together meta.Sequence
	for _, p := range policies {
		together.Commands = append(together.Commands, p)
	}
	if len(together.Commands) == 0 {
		return nil
	}
	if len(together.Commands) > meta.MaxSequence {
		return refusal.Errorf(refusal.Invalid, "at most %d policies can be set at once", meta.MaxSequence)
	}
	if err := s.Node.Metadata.Change(ctx, together)[0]; err != nil {
		return refusal.Of(err)
	}

	// Another request may have deleted a virtual host meanwhile, or have reached the limit on policies.
	img := s.Node.Image()
	if i := slices.IndexFunc(policies, func(p meta.SetPolicy) bool { return img.Policies.Get(p.Name) == nil }); i >= 0 {
		return refusal.Errorf(refusal.Invalid, "a concurrent change has kept out the policy %q", policies[i].Name.Name)
	}
	return refusal.Of(s.Node.Lease.EverywhereUnless(ctx, func(old, now *meta.Image) bool {
		return old.Policies == now.Policies
	}))
}

// DeletePolicy deletes a policy.
func (s *Topology) DeletePolicy(ctx context.Context, vhost, name string) error {
	return s.deletePolicy(ctx, vhost, name, false)
}

// DeleteOperatorPolicy deletes an operator policy.
func (s *Topology) DeleteOperatorPolicy(ctx context.Context, vhost, name string) error {
	return s.deletePolicy(ctx, vhost, name, true)
}

func (s *Topology) deletePolicy(ctx context.Context, vhost, name string, operator bool) error {
	key := Policy{VHost: vhost, Name: name, Operator: operator}.Key()
	if s.Node.Image().Policies.Get(key) == nil {
		return refusal.Errorf(refusal.NotFound, "no policy '%s' in vhost '%s'", name, vhost)
	}
	return s.change(ctx, meta.SetPolicy{Name: key})
}

// Policies lists the policies and operator policies of a vhost in the order of their names.
func (s *Topology) Policies(vhost string) []Policy {
	all := s.Node.Image().Policies
	var list []Policy
	for _, name := range all.Names() {
		if name.VHost == vhost {
			p := all.Get(name)
			own, operator := strings.CutPrefix(name.Name, meta.OperatorPrefix)
			list = append(list, Policy{
				VHost: vhost, Name: own, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: p.Priority, Definition: p.Values(), Operator: operator,
			})
		}
	}
	return list
}
