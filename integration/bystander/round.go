package bystander

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A Mix is some troubles that run at the same time.
type Mix struct {
	Troubles []*Trouble
	Outage   Outage // applies only if a trouble needs one
}

// NeedsOutage reports whether one of the troubles does.
func (m Mix) NeedsOutage() bool {
	return slices.ContainsFunc(m.Troubles, func(t *Trouble) bool { return t.NeedsOutage })
}

func (m Mix) String() string {
	var names []string
	for _, t := range m.Troubles {
		names = append(names, t.Name)
	}
	if m.NeedsOutage() {
		return fmt.Sprintf("%s (spare broker: %s)", strings.Join(names, ","), m.Outage)
	}
	return strings.Join(names, ",")
}

// A Round is a Mix that is in effect.
type Round struct {
	scenario *Scenario
	mix      Mix
	restore  func() error // ends the outage

	// These have an element for each trouble.
	clients []*clients
	endings []ending
}

// Begin starts troubles, and returns when all of them are in effect. The previous round must have ended.
func (s *Scenario) Begin(ctx context.Context, mix Mix) (*Round, error) {
	r := &Round{scenario: s, mix: mix, restore: func() error { return nil }, endings: make([]ending, len(mix.Troubles))}
	for _, t := range mix.Troubles {
		r.clients = append(r.clients, s.newClients(s.ctx, t.Name))
	}
	s.round = r

	return r, s.within(ctx, func() (err error) {
		if err := r.eachTrouble("prepare", r.prepare); err != nil {
			return err
		}
		if mix.NeedsOutage() {
			if err := r.wakeStranded(); err != nil {
				return err
			}
			if r.restore, err = s.product.Disturb(s.ctx, mix.Outage); err != nil {
				return fmt.Errorf("begin the outage: %w", err)
			}
		}

		// The busy troubles begin last, because thousands of clients would take long to connect beside them.
		for _, busy := range []bool{false, true} {
			err := r.eachTrouble("begin", func(i int) (err error) {
				if t := mix.Troubles[i]; t.Busy == busy {
					r.endings[i], err = s.plans[t].begin(r.clients[i])
				}
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// prepare runs the preparation of the trouble with the index i, if it has one.
func (r *Round) prepare(i int) error {
	if prepare := r.scenario.plans[r.mix.Troubles[i]].prepare; prepare != nil {
		return prepare(r.clients[i])
	}
	return nil
}

// wakeStranded writes to the destinations that the outage will strand, so that it finds them with working leaders.
func (r *Round) wakeStranded() error {
	return r.eachTrouble("prepare", func(i int) error {
		stranded := r.scenario.plans[r.mix.Troubles[i]].stranded
		return each(len(stranded), func(k int) error { return r.clients[i].wake(stranded[k]) })
	})
}

// End checks and removes the troubles, and ends the outage.
func (r *Round) End(ctx context.Context) error {
	return r.scenario.within(ctx, func() error {
		// Most clients leave first, so that the spare need not store all that they have offered.
		err := r.eachTrouble("end", func(i int) (err error) {
			if check := r.endings[i].check; check != nil {
				err = check()
			}
			if r.endings[i].afterOutage == nil {
				r.clients[i].close()
			}
			return err
		})
		if err != nil {
			return err
		}

		if err := r.restore(); err != nil {
			return fmt.Errorf("end the outage: %w", err)
		}
		return r.eachTrouble("end", func(i int) error {
			defer r.clients[i].close()
			if finish := r.endings[i].afterOutage; finish != nil {
				return finish()
			}
			return nil
		})
	})
}

// eachTrouble runs a step for all troubles at once. The error names every trouble whose step has not succeeded.
func (r *Round) eachTrouble(verb string, step func(i int) error) error {
	results := make(chan error)
	for i, t := range r.mix.Troubles {
		go func() {
			err := step(i)
			if err != nil {
				err = fmt.Errorf("%s the trouble %s: %w", verb, t.Name, err)
			}
			results <- err
		}()
	}

	var problems []error
	for range r.mix.Troubles {
		// The first failure ends the scenario, and with it the other steps.
		if err := <-results; err != nil && r.scenario.ctx.Err() == nil {
			r.scenario.Fail(err)
		} else {
			problems = append(problems, err)
		}
	}
	if err := errors.Join(problems...); err != nil {
		return err
	}
	return r.scenario.ctx.Err()
}
