package gateway

import (
	"context"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue"
)

// This file has the changes of virtual hosts, policies and runtime parameters. The management API calls these methods
// from an Operation, whose line in the audit log names the request.

// CreateVHost creates a virtual host unless it exists.
func (a *Admin) CreateVHost(ctx context.Context, name string) error {
	o := &a.s.g.o
	return a.asAdministrator(ctx, single{commit: func() error { return o.Queues.CreateVHost(ctx, name) }})
}

// SetPolicy creates or replaces a policy.
func (a *Admin) SetPolicy(ctx context.Context, p queue.Policy) error {
	o := &a.s.g.o
	check := func() error { return a.s.checkPolicy(p) }
	return a.asAdministratorOf(ctx, ownerOfPolicy(p), single{
		validate: check,
		commit: func() error {
			if err := a.s.buildWall(ctx, p.VHost, check); err != nil {
				return err
			}
			return o.Queues.SetPolicy(ctx, p)
		},
	})
}

// SetPolicies stores policies that have been checked, so that they take effect together.
func (a *Admin) SetPolicies(ctx context.Context, policies []meta.SetPolicy) error {
	o := &a.s.g.o
	return a.asAdministrator(ctx, single{commit: func() error { return o.Queues.SetPolicies(ctx, policies) }})
}

// DeletePolicy deletes a policy or an operator policy.
func (a *Admin) DeletePolicy(ctx context.Context, vhost, name string, operator bool) error {
	p := queue.Policy{VHost: vhost, Name: name, Operator: operator}
	check := func() error { return a.s.checkPolicyDeletion(p) }
	return a.asAdministratorOf(ctx, ownerOfPolicy(p), single{
		validate: check,
		commit: func() error {
			if err := a.s.buildWall(ctx, vhost, check); err != nil {
				return err
			}
			if operator {
				return a.s.g.o.Queues.DeleteOperatorPolicy(ctx, vhost, name)
			}
			return a.s.g.o.Queues.DeletePolicy(ctx, vhost, name)
		},
	})
}

// parametersAtOnce is how many parameters of the maximum size fit into one command.
const parametersAtOnce = 200

// SetParameters stores those runtime parameters whose values differ from the metadata. They hold limits, tags and
// RabbitMQ's permissions, among others. The argument audit has further lines for the audit log.
func (a *Admin) SetParameters(ctx context.Context, list []meta.Parameter, audit ...string) error {
	o := &a.s.g.o
	permit := func() error { return a.permitParameters(list) }
	return a.makeSingle(ctx, permit, single{audit: audit, commit: func() error {
		stored := o.Image().Parameters
		isStored := func(p meta.Parameter) bool { return stored.Get(p.ParameterKey) == p.Value }
		for some := range slices.Chunk(slices.DeleteFunc(slices.Clone(list), isStored), parametersAtOnce) {
			if err := o.Cluster.SetParameters(ctx, some...); err != nil {
				return err
			}
		}
		return nil
	}})
}
