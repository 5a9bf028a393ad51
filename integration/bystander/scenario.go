package bystander

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
)

// Options configure a Scenario. The zero value has no troubles.
type Options struct {
	// Troubles lists all that the rounds will use. Each must apply to the product.
	Troubles []*Trouble
	// Rand varies the sizes of messages and the kinds of destinations. If it is nil, they are always the same.
	Rand *rand.Rand
	// Logf, if set, receives remarks about the troubles. It may be called concurrently.
	Logf func(format string, args ...any)
	// OnFailure, if set, is called at the first failure, while all clients are still connected.
	OnFailure func()
}

// A Scenario is a product with its bystanders. Only Fail may be called concurrently. After any error, the scenario has
// ended, and the caller must only call Close.
type Scenario struct {
	product *Product
	options Options
	ctx     context.Context // its cause is the first failure
	cancel  context.CancelCauseFunc
	failing sync.Once
	hurried atomic.Bool // the bystanders do not rest

	destinations []*destination
	bystanders   []*bystander
	plans        map[*Trouble]plan
	spareAddr    string
	round        *Round // the latest one
}

// New plans a scenario, which lasts at most as long as ctx. Start starts it.
func New(ctx context.Context, product *Product, o Options) *Scenario {
	if o.Logf == nil {
		o.Logf = func(string, ...any) {}
	}
	s := &Scenario{product: product, options: o, plans: map[*Trouble]plan{}}
	s.ctx, s.cancel = context.WithCancelCause(ctx)

	for _, p := range product.Protocols {
		for _, w := range workloads {
			s.bystanders = append(s.bystanders, s.planBystander(p, w))
		}
	}
	for _, t := range o.Troubles {
		if _, planned := s.plans[t]; !planned {
			s.plans[t] = t.plan(s, t.Name, t.protocolsOf(product))
		}
	}
	return s
}

// plan returns the destination with the name of d, which Start will declare. Troubles can share a destination.
func (s *Scenario) plan(d destination) *destination {
	if i := slices.IndexFunc(s.destinations, func(other *destination) bool { return other.name == d.name }); i >= 0 {
		return s.destinations[i]
	}

	d.partitions = max(d.partitions, 1)
	if d.replicas == nil {
		d.replicas = []broker{gateway, second, third}
	}
	s.destinations = append(s.destinations, &d)
	return &d
}

// choose returns a number below n.
func (s *Scenario) choose(n int) int {
	if s.options.Rand == nil {
		return 0
	}
	return s.options.Rand.IntN(n)
}

// scaled adapts a number that is meant for brokers of 256 MiB to larger ones, up to 1 GiB.
func (s *Scenario) scaled(n int) int { return n * min(max(s.product.MemoryBytes>>20, 256), 1024) / 256 }

// Start declares all destinations, starts the bystanders, and adds the spare broker if a trouble needs it.
func (s *Scenario) Start(ctx context.Context) error {
	admin := s.newClients(s.ctx, "the preparation")
	defer admin.close()
	declare := func(wanted func(*destination) bool) error {
		list := s.filter(wanted)
		return each(len(list), func(i int) error { return admin.declare(list[i]) })
	}

	// The first messages also create any internal topics, which must have no replica on the spare.
	err := s.within(ctx, func() error {
		if err := declare(func(d *destination) bool { return !d.isStranded() }); err != nil {
			return err
		}
		return each(len(s.bystanders), func(i int) error { return s.bystanders[i].start() })
	})
	if err != nil {
		return err
	}
	if err := s.AwaitProgress(ctx, 1); err != nil || len(s.filter((*destination).isStranded)) == 0 {
		return err
	}

	return s.within(ctx, func() (err error) {
		if s.spareAddr, err = s.product.AddSpare(s.ctx); err != nil {
			return fmt.Errorf("add the spare broker: %w", err)
		}
		if err := declare(func(d *destination) bool { return d.isStranded() && d.kind != fanout }); err != nil {
			return err
		}
		if err := declare(func(d *destination) bool { return d.isStranded() && d.kind == fanout }); err != nil {
			return err
		}

		queues := s.filter(func(d *destination) bool { return d.isStranded() && d.kind == queue })
		if !s.product.isBalsa || len(queues) == 0 {
			return nil
		}
		return admin.moveQueues(queues)
	})
}

// SetFullSpeed says whether the bystanders send as fast as they can. By default, they rest after each window of
// messages, except during AwaitProgress.
func (s *Scenario) SetFullSpeed(on bool) { s.hurried.Store(on) }

func (s *Scenario) filter(wanted func(*destination) bool) []*destination {
	return slices.DeleteFunc(slices.Clone(s.destinations), func(d *destination) bool { return !wanted(d) })
}

// Fail ends the scenario. The current or the next call of another method returns the first such error.
func (s *Scenario) Fail(err error) {
	s.failing.Do(func() {
		// Describe the state now, because it changes as soon as the clients leave.
		problems := []error{err}
		for _, b := range s.bystanders {
			problems = append(problems, b.stall())
		}
		if s.options.OnFailure != nil {
			s.options.OnFailure()
		}
		s.cancel(errors.Join(problems...))
	})
}

// within runs a step that ends with the scenario. The scenario fails if the step fails, or if ctx ends first.
func (s *Scenario) within(ctx context.Context, step func() error) error {
	stop := context.AfterFunc(ctx, func() { s.Fail(context.Cause(ctx)) })
	err := step()
	if !stop() {
		<-s.ctx.Done()
	}
	if s.ctx.Err() == nil && err != nil {
		s.Fail(err)
		return context.Cause(s.ctx)
	}

	// After another failure, the step's error may still say what the step was waiting for.
	if err == context.Canceled { //nolint:errorlint // A wrapped error says more, and is kept.
		err = nil
	}
	return errors.Join(context.Cause(s.ctx), err)
}

// Close disconnects all clients. It does not end an outage.
func (s *Scenario) Close() {
	s.cancel(nil)
	for _, b := range s.bystanders {
		b.close()
	}
	if s.round != nil {
		for _, c := range s.round.clients {
			c.close()
		}
	}
}
