package leader

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

const (
	// tickEvery is how often the pause detector ticks.
	tickEvery = 250 * time.Millisecond
	// If two ticks are more than pauseGap apart, the process is assumed to have been paused.
	pauseGap = 2 * time.Second
)

// pauseDetector notices when the process was paused, for example by SIGSTOP or a suspended machine. During the pause,
// other brokers may have become the leaders of this broker's queues.
type pauseDetector struct {
	mu            sync.Mutex
	last, resumed time.Time
}

// tick returns the time at which the process last resumed from a pause. After that time, a majority must confirm again
// that this broker is a partition's leader (rule Q3).
func (p *pauseDetector) tick() time.Time {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.last.IsZero() && now.Sub(p.last) > pauseGap {
		p.resumed = now
	}
	p.last = now
	return p.resumed
}

func (s *Leaders) detectPauses() {
	for s.Sleep(tickEvery) == nil {
		s.pauses.tick()
	}
}

// predatesPause reports whether a feed was opened before the process was last paused. The gateway must then open a new
// feed.
func (s *Leaders) predatesPause(w *deliveryFeed) bool { return w.began.Before(s.pauses.tick()) }

// contact is the last request from a broker's gateway.
type contact struct {
	at          time.Time
	incarnation uint64
}

// noteContact records a request from a broker's gateway, and returns the latest known incarnation of that broker.
func (s *Leaders) noteContact(broker int32, incarnation uint64) (latest uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.contacts[broker]
	if incarnation >= c.incarnation {
		c = contact{time.Now(), incarnation}
		s.contacts[broker] = c
	}
	return c.incarnation
}

func (s *Leaders) lastContact(broker int32) (at time.Time, incarnation uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.contacts[broker]
	return c.at, c.incarnation
}

// processOf returns an ID for the current process of a broker, or 0 if this broker has had no request from it.
func (s *Leaders) processOf(broker int32) int64 {
	incarnation := s.Incarnation.Load()
	if broker != s.Self {
		_, incarnation = s.lastContact(broker)
	}
	if incarnation == 0 {
		return 0
	}
	// An incarnation is a start time, which two brokers can share, so mix in the broker ID.
	return int64((incarnation*1_000_003 + uint64(broker)) & (1<<56 - 1))
}

// hasEnded reports whether the process with an ID from processOf has certainly ended.
func (s *Leaders) hasEnded(process int64) bool {
	if process == 0 {
		return false
	}
	for id := range s.Node.Image().Brokers {
		if s.Node.Broker(id).Ended() {
			continue
		}
		if p := s.processOf(id); p == 0 || p == process {
			return false
		}
	}
	return true
}

// silenceLimit is how long a leader waits for a gateway before it requeues the gateway's messages (rule Q3).
func (l *Leadership) silenceLimit() time.Duration {
	return l.s.Node.LeaderLease() + rpc.FreshFor + silentMargin
}

// detachSilent ends the sessions of gateways that have stopped polling or whose process has ended. This requeues their
// unacknowledged messages. It reports whether it must be called again, because a gateway is overdue.
//
// A gateway may have waiting consumers in thousands of sleeping queues. Unless the argument urgent is set, only a few
// of these queues are woken at a time. A queue with unacknowledged messages of that gateway is woken immediately.
func (l *Leadership) detachSilent(now time.Time, urgent bool) (again bool) {
	if l.detaching.Load() {
		return true
	}
	asleep, since := l.log.Sleep().Asleep(), l.watchingSince()
	urgent = urgent || !asleep
	var commands []ledger.Command
	l.View(func(state *ledger.Ledger) {
		state.EachSession(func(s ledger.Session, open bool) {
			// A session without consumers does no harm, so it does not wake the partition.
			if !open || (asleep && !state.HasConsumers(s.Broker)) {
				return
			}
			outcome := ledger.Released // the clients may still be working, so this is not a failed delivery
			heard, incarnation := l.s.lastContact(s.Broker)
			if incarnation < rpc.IncarnationOf(s.Number) {
				// The last request came from a different process of that broker, whose clock may have been set back.
				heard = time.Time{}
			}
			switch {
			case incarnation > rpc.IncarnationOf(s.Number) || l.s.Node.Broker(s.Broker).Ended():
				outcome = ledger.Modified
			case min(now.Sub(heard), now.Sub(since)) < l.silenceLimit():
				again = again || overdue(heard, now)
				return
			}
			urgent = urgent || state.HasUnacked(s.Broker)
			commands = append(commands, ledger.Command{Kind: ledger.Detach, Session: s, Outcome: outcome})
		})
	})
	if len(commands) == 0 {
		return again
	}
	detaches := &l.s.sleepers.detaches
	if (!urgent && detaches.Load() >= sleepingDetaches) || l.detaching.Swap(true) {
		return true
	}
	if urgent {
		l.logDetach(commands)
	} else {
		detaches.Add(1)
	}
	p := &proposal{commands: commands}
	l.submit(p)
	l.s.Go(func() {
		_ = l.await(p) // after a failure, the next call tries again
		if !urgent {
			detaches.Add(-1)
		}
		l.detaching.Store(false)
	})
	return true
}

func (l *Leadership) logDetach(commands []ledger.Command) {
	for i := range commands {
		if c := &commands[i]; c.Outcome == ledger.Released {
			// The fault tests read this line: see deliveries.SilenceWarning.
			l.s.Log.Warn("A broker does not respond: the messages of its consumers return to the queue",
				"queue", l.queue, "peer", c.Session.Broker)
		}
	}
	l.s.Log.Info("A broker's consumers are gone: their messages return to the queue", "queue", l.queue, "sessions",
		len(commands))
}

// overdue reports whether a gateway should have polled again since its last request.
func overdue(heard, now time.Time) bool { return now.Sub(heard) >= rpc.FreshFor }

// gatewayState is what decides whether the sessions of a gateway may have to be ended.
type gatewayState struct {
	incarnation    uint64
	overdue, ended bool
}

// gatewayLost reports whether a gateway has become overdue, ended or restarted since the last call. It also drops the
// feeds of overdue gateways, which would otherwise collect every queue that changes. Such a gateway opens a new feed in
// any case.
func (s *Leaders) gatewayLost(now time.Time) (lost bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for broker, c := range s.contacts {
		state := gatewayState{c.incarnation, overdue(c.at, now), s.Node.Broker(broker).Ended()}
		was := s.visits.gateways[broker]
		s.visits.gateways[broker] = state
		lost = lost || state.incarnation != was.incarnation || (state.overdue && !was.overdue) ||
			(state.ended && !was.ended)
		if w := s.feeds[broker]; w != nil && state.overdue {
			w.replaced.Store(true)
			delete(s.feeds, broker)
			s.feedList.Store(new(slices.Collect(maps.Values(s.feeds))))
		}
	}
	return lost
}
