package leader

import (
	"context"
	"sync"

	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/options"
)

// limits returns the limits of the queue. It returns nil if the queue is being deleted, or if l is nil.
func (l *Leadership) limits() *options.Queue {
	if l == nil {
		return nil
	}
	if known := l.maintenance.limits.Load(); known != nil {
		return known
	}
	return options.ForQueue(l.s.Node.Image(), l.key.Topic) // this leadership has just begun
}

// initSettings logs the settings of a new queue before any other command of its first leader.
func (l *Leadership) initSettings() {
	if !l.s.Serving() {
		return // the queue is not new
	}
	limits := options.ForQueue(l.s.Node.Image(), l.key.Topic)
	if limits == nil {
		return
	}
	l.maintenance.limits.Store(limits)
	var commands []ledger.Command
	l.View(func(state *ledger.Ledger) { commands = limits.Changes(state) })
	if len(commands) > 0 {
		l.submit(&proposal{commands: commands})
	}
}

// syncSettings logs settings of the ledger that are not as the queue's arguments and policy say.
func (l *Leadership) syncSettings() *options.Queue {
	if l.maintenance.image.Load() == l.s.Node.Image() {
		return l.maintenance.limits.Load()
	}
	l.maintenance.settingsMu.Lock()
	defer l.maintenance.settingsMu.Unlock()
	img := l.s.Node.Image() // read under the lock, so that older settings never replace newer ones
	if old := l.maintenance.image.Load(); old != nil && old.Policies == img.Policies && old.TopicsByID[l.key.Topic] == img.TopicsByID[l.key.Topic] {
		l.maintenance.image.Store(img)
		return l.maintenance.limits.Load()
	}
	limits := options.ForQueue(img, l.key.Topic)
	if limits == nil { // the queue is being deleted
		return l.maintenance.limits.Load()
	}
	var commands []ledger.Command
	l.View(func(state *ledger.Ledger) { commands = limits.Changes(state) })
	logged := len(commands) == 0 || l.propose(&proposal{commands: commands}) == nil
	l.maintenance.limits.Store(limits)
	if logged {
		l.maintenance.image.Store(img)
	}
	return limits
}

// applyPolicies has the queues that this broker leads log the settings that the newest policies give them. A change of a policy waits for this, so
// that it applies to the records of Kafka producers too when its request returns.
func (s *Leaders) applyPolicies(ctx context.Context) {
	img := s.Node.Image()
	if applied := s.policiesApplied.Load(); applied != nil && applied.Policies == img.Policies {
		return
	}
	leads := s.all()
	done := make(chan struct{})
	s.Go(func() {
		defer close(done)
		var all sync.WaitGroup
		for _, l := range leads {
			all.Go(func() { l.syncSettings() })
		}
		all.Wait()
		s.policiesApplied.Store(img)
	})
	select {
	case <-done:
	case <-ctx.Done():
	case <-s.Ctx.Done():
	}
}

// acceptsAppends reports whether the ledger has the settings of every completed change of a policy. Otherwise a limit that was removed could drop
// a message.
func (l *Leadership) acceptsAppends() bool {
	if !l.s.Node.Leased() {
		return false
	}
	img := l.s.Node.Image()
	l.syncSettings()
	logged := l.maintenance.image.Load()
	return logged != nil && logged.Version >= img.Version
}

// limitsCurrent reports whether limits are those of every completed change of a policy. It is asked after the messages are chosen that a limit removes,
// and before their removal is logged, so a limit removes no message that was confirmed after the limit was deleted.
func (l *Leadership) limitsCurrent(limits *options.Queue) bool {
	if l.s.Node.Leased() && l.syncSettings() == limits {
		return true
	}
	l.schedule(clockRetry)
	return false
}

// dropExcess logs the removal of messages that are over the length limit, and reports whether there were any and that succeeded.
func (l *Leadership) dropExcess(limits *options.Queue, gone []ledger.Range) bool {
	return len(gone) > 0 && l.limitsCurrent(limits) &&
		l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Remove, Reason: ledger.ReasonMaxLength, Ranges: gone}}}) == nil
}
