package leader

import (
	"context"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// This file keeps the settings of a ledger in line with the options of its queue. The settings do not matter to a queue
// without messages, so such a queue is not woken for them. They are logged before its next message or consumer instead
// (rule Q22).

// noPolicies stands for the nil value of meta.Image.Policies.
var noPolicies = new(meta.Policies)

// policiesOf returns a value that changes whenever the policies change, and is never nil.
func policiesOf(img *meta.Image) *meta.Policies {
	if img.Policies == nil {
		return noPolicies
	}
	return img.Policies
}

// limits returns the options of the queue. It returns nil if the queue is being deleted or l is nil.
func (l *Leadership) limits() *options.Queue {
	if l == nil {
		return nil
	}
	if known := l.maintenance.limits.Load(); known != nil {
		return known
	}
	return options.ForQueue(l.s.Node.Image(), l.key.Topic) // the options were not needed yet
}

// initSettings logs the ledger settings of a new queue that is awake, before its first leader logs any other command.
func (l *Leadership) initSettings() {
	if !l.s.Serving() || l.log.Sleep().Asleep() {
		return // before the broker serves, a queue is being reopened, so it is not new
	}
	img := l.s.Node.Image()
	limits := options.ForQueue(img, l.key.Topic)
	if limits == nil {
		return
	}
	l.maintenance.limits.Store(limits)
	l.maintenance.backlogTTL = l.inheritedTTL(img, limits) // no other goroutine knows l yet
	if commands := l.settingChanges(limits); len(commands) > 0 {
		l.submit(&proposal{commands: commands})
	}
}

// inheritedTTL returns maintenance.backlogTTL for a new leader. A ledger without TTLs may have been stored below
// meta.KeptLevel, or the policy may be newer than its messages. The result is nil unless the former is known or likely.
func (l *Leadership) inheritedTTL(img *meta.Image, limits *options.Queue) *int64 {
	// A restore does not tell the version of its backup. The hold shows the effect of the TTL before it has any.
	if limits.LogsTTL && limits.PolicyTTL >= 0 && (limits.OnHold || l.s.predateKeptLevel(policiesOf(img))) {
		return &limits.PolicyTTL
	}
	return nil
}

// predateKeptLevel reports whether this broker has seen the same policies below meta.KeptLevel.
func (s *Leaders) predateKeptLevel(policies *meta.Policies) bool {
	before := s.policiesBeforeKept.Load()
	if before == nil || before == policies {
		return before != nil
	}

	// The upgrade itself replaces the pointer. The result is kept, so that the policies are compared only once.
	names := policies.Names()
	differs := func(name meta.QueueName) bool { return before.Get(name) != policies.Get(name) }
	if len(names) != len(before.Names()) || slices.ContainsFunc(names, differs) {
		s.policiesBeforeKept.Store(nil)
		return false
	}
	s.policiesBeforeKept.Store(policies)
	return true
}

// settingChanges returns the commands that give the ledger the wanted settings. The caller holds settingsMu.
func (l *Leadership) settingChanges(limits *options.Queue) (commands []ledger.Command) {
	l.View(func(state *ledger.Ledger) {
		// Messages from before the upgrade keep the TTL that their policy had then.
		if backlog := l.maintenance.backlogTTL; limits.LogsTTL && backlog != nil && state.TTLs() == nil {
			commands = []ledger.Command{
				{Kind: ledger.Set, Setting: ledger.BacklogTTL, Value: *backlog},
				{Kind: ledger.Set, Setting: ledger.TTL, Value: limits.PolicyTTL},
			}
		}
		commands = append(commands, limits.Changes(state)...)
	})
	return commands
}

// settingsLogged reports whether the ledger's settings reflect the newest policies that this broker knows.
func (l *Leadership) settingsLogged() bool {
	return l.maintenance.logged.Load() == policiesOf(l.s.Node.Image())
}

// syncSettings returns the current options of the queue, and logs commands that update the ledger's settings to match.
func (l *Leadership) syncSettings() *options.Queue {
	t := &l.maintenance
	if l.settingsLogged() {
		return t.limits.Load()
	}
	t.settingsMu.Lock()
	defer t.settingsMu.Unlock()
	limits, policies := l.parseOptionsLocked()
	if policies == nil || t.logged.Load() == policies {
		return limits
	}

	commands := l.settingChanges(limits)
	if len(commands) > 0 && l.propose(&proposal{commands: commands}) != nil {
		return limits
	}

	if limits.LogsTTL {
		t.backlogTTL = nil
	}
	t.setHead(head{}) // its deadline may be from before the commands
	t.logged.Store(policies)
	return limits
}

// currentLimits is like syncSettings, but does not wake a queue without messages.
func (l *Leadership) currentLimits() *options.Queue {
	if l.settingsLogged() || !l.asleepAndEmpty() {
		return l.syncSettings()
	}
	l.maintenance.settingsMu.Lock()
	defer l.maintenance.settingsMu.Unlock()
	limits, _ := l.parseOptionsLocked()
	return limits
}

// parseOptionsLocked parses the queue's options again if the policies have changed. It returns the options and the
// policies that they reflect. If the queue is being deleted, it returns the last known options and no policies. The
// caller holds settingsMu, so that older options never replace newer ones.
func (l *Leadership) parseOptionsLocked() (*options.Queue, *meta.Policies) {
	t, img := &l.maintenance, l.s.Node.Image()
	policies := policiesOf(img)
	if t.parsed.Load() != policies {
		limits := options.ForQueue(img, l.key.Topic)
		if limits == nil {
			return t.limits.Load(), nil
		}
		if t.limits.Load() == nil {
			t.backlogTTL = l.inheritedTTL(img, limits)
		}
		l.noteNewOptionsLocked(t.limits.Load(), limits)
		t.logged.Store(nil)
		t.limits.Store(limits)
		t.parsed.Store(policies)
	}
	return t.limits.Load(), policies
}

// noteNewOptionsLocked makes new options act only on the future. The argument old is nil if there were none.
func (l *Leadership) noteNewOptionsLocked(old, limits *options.Queue) {
	// The operator has the whole time of a new x-expires to correct a mistake.
	if old == nil || old.Expires != limits.Expires {
		l.markUsed()
	}

	if !limits.LogsTTL {
		l.maintenance.backlogTTL = nil
		if limits.PolicyTTL >= 0 {
			l.maintenance.backlogTTL = &limits.PolicyTTL
		}
	}
}

// applyPolicies logs the settings from the newest policies in the busy queues that this broker leads. A request that
// changes a policy waits for this function. The other queues log their settings before they store a message or report
// their length, or when Maintain notices the change.
func (s *Leaders) applyPolicies(ctx context.Context) {
	policies := policiesOf(s.Node.Image())
	if s.policiesApplied.Load() == policies {
		return
	}
	leads := s.visits.list()
	done := make(chan struct{})
	s.Go(func() {
		defer close(done)
		var all sync.WaitGroup
		for _, l := range leads {
			if !l.log.Sleep().Asleep() {
				all.Go(func() { l.syncSettings() })
			}
		}
		all.Wait()
		s.policiesApplied.Store(policies)
	})
	select {
	case <-done:
	case <-ctx.Done():
	case <-s.Ctx.Done():
	}
}

// acceptsAppends reports whether the ledger's settings reflect every completed policy change. If they do not, a limit
// that has been removed could still drop a new message.
func (l *Leadership) acceptsAppends() bool {
	if !l.s.Node.Lease.Leased() {
		return false
	}
	l.syncSettings()
	return l.settingsLogged()
}

// PrepareAppend must be called before a front end appends directly to a partition of a queue. It returns nil if the
// append may follow immediately. Otherwise it starts to log the ledger's settings, and the result reports whether that
// has succeeded.
func (s *Leaders) PrepareAppend(key meta.PartitionKey) <-chan bool {
	l := s.LeadershipOf(key)
	if l != nil && l.settingsLogged() {
		return nil
	}
	done := make(chan bool, 1)
	if l == nil {
		done <- false
		return done
	}
	s.Go(func() {
		l.syncSettings()
		done <- l.settingsLogged()
	})
	return done
}

// limitsCurrent reports whether the given options reflect every completed policy change. Call it after choosing the
// messages that exceed a limit, and before logging their removal. This ensures that a limit never removes a message
// that was confirmed after the limit was deleted.
func (l *Leadership) limitsCurrent(limits *options.Queue) bool {
	if l.s.Node.Lease.Leased() && l.syncSettings() == limits && !l.standby.Load() {
		return true
	}
	l.retrySoon()
	return false
}
