package queue

import (
	"context"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// CreateVHost makes a virtual host. It may exist already.
func (s *Service) CreateVHost(ctx context.Context, name string) error {
	return s.change(ctx, meta.SetVHost{Name: name, Exists: true})
}

// DeleteVHost deletes a virtual host with all that is in it: queues and their messages, streams that were declared there, exchanges,
// bindings and policies. Topics that no AMQP client declared stay.
func (s *Service) DeleteVHost(ctx context.Context, name string) error {
	if err := s.CheckVHost(name); err != nil {
		return err
	}
	return s.change(ctx, meta.SetVHost{Name: name})
}

// VHosts lists the virtual hosts in the order of their names.
func (s *Service) VHosts() []string { return s.node.Image().VHostNames() }

// CheckVHost refuses a virtual host that does not exist.
func (s *Service) CheckVHost(name string) error {
	if !s.node.Image().HasVHost(name) {
		return refusal.Errorf(refusal.NoVHost, "vhost %s not found", name)
	}
	return nil
}

// change changes the metadata, and returns when the change is in effect on every broker (rule Q9).
func (s *Service) change(ctx context.Context, c meta.Command) error {
	return clientError(s.propose(ctx, c))
}

// propose is change with the metadata's own errors.
func (s *Service) propose(ctx context.Context, c meta.Command) error {
	if s.node.Image().Feature(meta.FeatureBalsa) < meta.QueuesLevel {
		return refusal.Errorf(refusal.Invalid, "%s", meta.NoQueues) // an older broker could not read the command
	}
	if err := s.node.Change(ctx, c)[0]; err != nil {
		return err
	}
	return s.node.Everywhere(ctx)
}
