package leader

import (
	"sync"
	"time"

	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/rpc"
)

const (
	// tickEvery is how often the pause detector ticks.
	tickEvery = 250 * time.Millisecond
	// pauseGap is the gap between two ticks that shows that the process was paused.
	pauseGap = 2 * time.Second
)

// pauseDetector notices that the process stood still: it was stopped, or its machine slept. Others may lead its queues then, and it does not know yet.
type pauseDetector struct {
	mu            sync.Mutex
	last, resumed time.Time
}

// tick returns when the process last went on after it had stood still. What a leader knows from before has to be confirmed (rule Q3).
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

// predatesPause says that w is from before the process stood still. The gateway begins a new watch.
func (s *Leaders) predatesPause(w *deliveryFeed) bool { return w.began.Before(s.pauses.tick()) }

// contact is the last sign of another broker's gateway.
type contact struct {
	at          time.Time
	incarnation uint64
}

// noteContact takes note of a sign of another broker's gateway. It returns the latest run of that broker.
func (s *Leaders) noteContact(broker int32, run uint64) (latest uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.contacts[broker]
	if run >= c.incarnation {
		c = contact{time.Now(), run}
		s.contacts[broker] = c
	}
	return c.incarnation
}

func (s *Leaders) lastContact(broker int32) (at time.Time, run uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.contacts[broker]
	return c.at, c.incarnation
}

// processOf names the present process of a broker. It is 0 if this one has not heard of it yet.
func (s *Leaders) processOf(broker int32) int64 {
	run := s.Incarnation.Load()
	if broker != s.Self {
		_, run = s.lastContact(broker)
	}
	if run == 0 {
		return 0
	}
	return int64((run*1_000_003 + uint64(broker)) & (1<<56 - 1)) // runs are times: two brokers may have the same
}

// hasEnded says whether a process that processOf has named is certainly none of those that run.
func (s *Leaders) hasEnded(process int64) bool {
	if process == 0 {
		return false
	}
	for id := range s.Node.Image().Brokers {
		if s.Node.Ended(id) {
			continue
		}
		if p := s.processOf(id); p == 0 || p == process {
			return false
		}
	}
	return true
}

// detachSilent ends the sessions of brokers from which nothing was heard, and of processes that have ended.
func (l *Leadership) detachSilent(now time.Time) {
	if l.detaching.Load() {
		return
	}
	var commands []ledger.Command
	l.View(func(state *ledger.Ledger) {
		state.EachSession(func(s ledger.Session, open bool) {
			if !open {
				return
			}
			outcome := ledger.Released // the clients may still work on their messages: no failure of theirs
			heard, run := l.s.lastContact(s.Broker)
			if run < rpc.IncarnationOf(s.Number) {
				heard = time.Time{} // that was another process, whose clock may have been set back
			}
			switch {
			case run > rpc.IncarnationOf(s.Number) || l.s.Node.Ended(s.Broker):
				outcome = ledger.Modified
			case now.Sub(latest(heard, l.began)) < l.s.Node.LeaderLease()+rpc.FreshFor+silentMargin:
				return
			default:
				l.s.Log.Warn("A broker is silent: the messages of its consumers return to the queue", "queue", l.queue, "silent", s.Broker)
			}
			commands = append(commands, ledger.Command{Kind: ledger.Detach, Session: s, Outcome: outcome})
		})
	})
	if len(commands) > 0 {
		l.s.Log.Info("A broker's consumers are gone: their messages return to the queue", "queue", l.queue, "sessions", len(commands))
		l.detaching.Store(true)
		l.s.Go(func() {
			_ = l.propose(&proposal{commands: commands}) // a later look finds what is left
			l.detaching.Store(false)
		})
	}
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
