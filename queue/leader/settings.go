package leader

import (
	"context"
	"sync"

	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/options"
)

// limits returns the options of the queue. It returns nil if the queue is being deleted or l is nil.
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
		return // the queue is being reopened at startup, so it is not new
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

// syncSettings parses the queue's options if the metadata has changed, and logs the ledger settings that differ from
// them.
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

// applyPolicies makes the queues that this broker leads log the settings of the newest policies. A policy change waits
// for this, so it also applies to the records of Kafka producers once its request returns.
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

// acceptsAppends reports whether the ledger's settings reflect every completed policy change. Otherwise a limit that
// was removed could still drop a message.
func (l *Leadership) acceptsAppends() bool {
	if !l.s.Node.Leased() {
		return false
	}
	img := l.s.Node.Image()
	l.syncSettings()
	logged := l.maintenance.image.Load()
	return logged != nil && logged.Version >= img.Version
}

// limitsCurrent reports whether limits reflects every completed policy change. It is called after choosing the messages
// that a limit removes and before logging their removal, so that a deleted limit never removes a message that was
// confirmed later.
func (l *Leadership) limitsCurrent(limits *options.Queue) bool {
	if l.s.Node.Leased() && l.syncSettings() == limits {
		return true
	}
	l.schedule(clockRetry)
	return false
}

// dropExcess logs the removal of messages over the length limit. It returns true if it removed any.
func (l *Leadership) dropExcess(limits *options.Queue, gone []ledger.Range) bool {
	return len(gone) > 0 && l.limitsCurrent(limits) &&
		l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Remove, Reason: ledger.ReasonMaxLength, Ranges: gone}}}) == nil
}
