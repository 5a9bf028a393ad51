package queue

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/balsa-broker/balsa/amqp/wire"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// Policy gives settings to the queues or exchanges of a vhost whose names match its pattern.
type Policy struct {
	VHost, Name string
	Pattern     string // a regular expression
	ApplyTo     string // queues, classic_queues, quorum_queues, streams, exchanges or all; empty: all
	Priority    int32  // of several that match the highest counts
	Definition  map[string]any
}

// SetPolicy makes or replaces a policy.
func (s *Service) SetPolicy(ctx context.Context, p Policy) error {
	definition, err := json.Marshal(p.Definition)
	if err != nil {
		return wire.Errorf(wire.PreconditionFailed, "the definition of policy '%s': %v", p.Name, err)
	}
	if p.ApplyTo == "" {
		p.ApplyTo = "all"
	}
	policy := meta.QueuePolicy{Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: p.Priority, Definition: string(definition)}
	if err := cmp.Or(policy.Check(), policy.CheckLevel(s.node.Image())); err != nil {
		return refusal(err)
	}
	return s.change(ctx, meta.SetPolicy{Name: meta.QueueName{VHost: p.VHost, Name: p.Name}, Policy: policy})
}

// DeletePolicy deletes a policy.
func (s *Service) DeletePolicy(ctx context.Context, vhost, name string) error {
	key := meta.QueueName{VHost: vhost, Name: name}
	if s.node.Image().Policies.Get(key) == nil {
		return wire.Errorf(wire.NotFound, "no policy '%s' in vhost '%s'", name, vhost)
	}
	return s.change(ctx, meta.SetPolicy{Name: key})
}

// Policies lists the policies of a vhost in the order of their names.
func (s *Service) Policies(vhost string) []Policy {
	all := s.node.Image().Policies
	var list []Policy
	for _, name := range all.Names() {
		if name.VHost == vhost {
			p := all.Get(name)
			list = append(list, Policy{VHost: vhost, Name: name.Name, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: p.Priority, Definition: p.Values()})
		}
	}
	return list
}
