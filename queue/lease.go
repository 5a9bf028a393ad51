package queue

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// errIsolated ends the connection of a client, which then connects to another broker.
var errIsolated = refusal.Errorf(refusal.Isolated, "%v", cluster.ErrIsolated)

// AwaitLease waits until this broker's metadata is known to include every completed change (rule Q9). If the broker is isolated, it returns a
// *refusal.Error that closes the connection.
func (s *Service) AwaitLease(ctx context.Context) error {
	err := s.node.AwaitLease(ctx)
	if errors.Is(err, cluster.ErrIsolated) {
		return errIsolated
	}
	return err
}

// Isolated returns the error that closes the connections of an isolated broker, or nil. The channel is closed when the answer may have changed.
func (s *Service) Isolated() (changed <-chan struct{}, reason error) {
	isolated, changed := s.node.Isolated()
	if isolated {
		return changed, errIsolated
	}
	return changed, nil
}

// applyPolicies has the queues that this broker leads log the settings that the newest policies give them. A change of a policy waits for this, so
// that it applies to the records of Kafka producers too when its request returns.
func (s *Service) applyPolicies(ctx context.Context) {
	img := s.node.Image()
	if applied := s.policiesApplied.Load(); applied != nil && applied.Policies == img.Policies {
		return
	}
	s.mu.Lock()
	leads := slices.Collect(maps.Values(s.leads))
	s.mu.Unlock()
	done := make(chan struct{})
	s.wg.Go(func() {
		defer close(done)
		var all sync.WaitGroup
		for _, l := range leads {
			all.Go(func() { l.keepSettings() })
		}
		all.Wait()
		s.policiesApplied.Store(img)
	})
	select {
	case <-done:
	case <-ctx.Done():
	case <-s.ctx.Done():
	}
}

// acceptsAppends reports whether the ledger has the settings of every completed change of a policy. Otherwise a limit that was removed could drop
// a message.
func (l *lead) acceptsAppends() bool {
	if !l.s.node.Leased() {
		return false
	}
	img := l.s.node.Image()
	l.keepSettings()
	logged := l.tending.image.Load()
	return logged != nil && logged.Version >= img.Version
}

// stillApply reports whether limits are those of every completed change of a policy. It is asked after the messages are chosen that a limit removes,
// and before their removal is logged, so a limit removes no message that was confirmed after the limit was deleted.
func (l *lead) stillApply(limits *limits) bool {
	if l.s.node.Leased() && l.keepSettings() == limits {
		return true
	}
	l.plan(clockRetry)
	return false
}

// dropExcess logs the removal of messages that are over the length limit, and reports whether there were any and that succeeded.
func (l *lead) dropExcess(limits *limits, gone []ledger.Range) bool {
	return len(gone) > 0 && l.stillApply(limits) &&
		l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Remove, Reason: ledger.ReasonMaxLength, Ranges: gone}}}) == nil
}
