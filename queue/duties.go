package queue

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	// beatEvery is the pace of the pulse. A gap of pulseGap says that this process stood still.
	beatEvery = 250 * time.Millisecond
	pulseGap  = 2 * time.Second
	// lookEvery is how often the duties of the leader and of the gateway are looked after.
	lookEvery = 500 * time.Millisecond
	// gatherChanges bounds how often the sessions are compared with the metadata.
	gatherChanges = 10 * time.Millisecond
	// runBits are the lower bits of a session's number. The upper ones name the run of the process.
	runBits = 20
)

// pulse notices that the process stood still: it was stopped, or its machine slept. Others may lead its queues then, and it does not know yet.
type pulse struct {
	mu            sync.Mutex
	last, resumed time.Time
}

// beat returns when the process last went on after it had stood still. What a leader knows from before has to be confirmed (rule Q3).
func (p *pulse) beat() time.Time {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.last.IsZero() && now.Sub(p.last) > pulseGap {
		p.resumed = now
	}
	p.last = now
	return p.resumed
}

func (s *Service) beat() {
	for s.sleep(beatEvery) == nil {
		s.pulse.beat()
	}
}

// thawed says that w is from before the process stood still. The gateway begins a new watch.
func (s *Service) thawed(w *watch) bool { return w.began.Before(s.pulse.beat()) }

// newNumber returns the number of a new session. Those of later runs and of later sessions are higher.
func (s *Service) newNumber() uint64 { return s.run.Load()<<runBits + s.numbers.Add(1) }

func runOf(session uint64) uint64 { return session >> runBits }

// seen hears of a session of this broker that is later than those of this run: the clock was set back before the start. The run gets a number
// above it.
func (s *Service) seen(session uint64) {
	for {
		run := s.run.Load()
		if runOf(session) <= run {
			return
		}
		if s.run.CompareAndSwap(run, runOf(session)+1) {
			s.wg.Go(s.beginAnew)
			return
		}
	}
}

// beginAnew begins all sessions anew that have the number of an earlier run. Leaders take them for those of a process that has ended.
func (s *Service) beginAnew() {
	s.mu.Lock()
	sessions := slices.Collect(maps.Values(s.sessions))
	s.mu.Unlock()
	for _, x := range sessions {
		x.mu.Lock()
		if x.number > 0 && runOf(x.number) < s.run.Load() {
			x.beginLocked(0)
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
}

// hear takes note of a sign of another broker's gateway. It returns the latest run of that broker.
func (s *Service) hear(broker int32, run uint64) (latest uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.contacts[broker]
	if run >= c.run {
		c = contact{time.Now(), run}
		s.contacts[broker] = c
	}
	return c.run
}

func (s *Service) heard(broker int32) (at time.Time, run uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.contacts[broker]
	return c.at, c.run
}

// processOf names the present process of a broker. It is 0 if this one has not heard of it yet.
func (s *Service) processOf(broker int32) int64 {
	run := s.run.Load()
	if broker != s.self {
		_, run = s.heard(broker)
	}
	if run == 0 {
		return 0
	}
	return int64((run*1_000_003 + uint64(broker)) & (1<<56 - 1)) // runs are times: two brokers may have the same
}

// watchOf returns the watch to which a question belongs; nil if the gateway has to begin a new one.
func (s *Service) watchOf(broker int32, run, id, question uint64) *watch {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[broker]
	switch {
	case w != nil && w.id == id && w.question+1 == question:
		w.question = question
		return w
	case question != 1:
		return nil
	}
	if w != nil {
		w.replaced.Store(true)
	}
	w = newWatch(broker, run, id)
	s.watches[broker] = w
	s.watched.Store(new(slices.Collect(maps.Values(s.watches))))
	for _, l := range s.leads {
		w.look(l)
	}
	return w
}

func (s *Service) watching() []*watch { return *s.watched.Load() }

// begin adds a leadership of this broker.
func (s *Service) begin(l *lead) {
	s.mu.Lock()
	s.leads[l.key] = l
	s.mu.Unlock()
	l.changed()
	context.AfterFunc(l.ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.leads[l.key] == l {
			delete(s.leads, l.key)
		}
	})
}

func (s *Service) leadOf(key meta.PartitionKey) *lead {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leads[key]
}

// sessionOf returns this broker's session with a ledger.
func (s *Service) sessionOf(key meta.PartitionKey) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.sessions[key]
	if x == nil {
		x = newSession(s, key)
		s.sessions[key] = x
		s.linkLocked()
	}
	return x
}

func (s *Service) knownSession(key meta.PartitionKey) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessions[key]
}

// forget lets the session with a deleted queue go.
func (s *Service) forget(x *session) {
	s.mu.Lock()
	if s.sessions[x.key] == x {
		delete(s.sessions, x.key)
	}
	s.mu.Unlock()
	s.freshMu.Lock()
	delete(s.stale, x)
	s.freshMu.Unlock()
}

// linkLocked asks every living broker for deliveries, while there are queues. It does so without consumers, too: a leader learns from the
// questions that this broker's earlier process has ended, and gives the messages of its consumers to others at once.
func (s *Service) linkLocked() {
	img := s.node.Image()
	for id := range img.Brokers {
		if s.links[id] == nil && len(img.Queues) > 0 && s.node.Alive(id) {
			ctx, cancel := context.WithCancel(s.ctx)
			k := &link{s: s, node: id, cancel: cancel}
			s.links[id] = k
			s.wg.Go(func() { k.run(ctx) })
		}
	}
	for id, k := range s.links {
		if len(img.Queues) == 0 || !s.node.Alive(id) {
			k.cancel()
			delete(s.links, id)
		}
	}
}

// look sees to what is due, at a steady pace.
func (s *Service) look() {
	for s.sleep(lookEvery) == nil {
		s.mu.Lock()
		s.linkLocked()
		leads := slices.Collect(maps.Values(s.leads))
		s.mu.Unlock()
		s.dropIdlePipes()
		if len(s.node.Image().Queues) > 0 {
			s.ids.stock(s)
		}
		now := time.Now()
		for _, l := range leads {
			if l.leads() {
				l.detachSilent(now)
				l.look()
				l.measure(now)
				l.relocateSoon(now)
				if l.messages.idle.Load() >= 0 {
					s.wg.Go(l.messages.tidy)
				}
			} else if l.ctx.Err() == nil {
				l.changed() // its gateways hear that it does not lead while its disk hangs
			}
		}
	}
}

// followTopics ends the consumers of queues that were deleted.
func (s *Service) followTopics() {
	for {
		changed := s.node.Changed()
		topics := s.node.Image().TopicsByID
		s.mu.Lock()
		var gone []*session
		for key, x := range s.sessions {
			if topics[key.Topic] == nil {
				gone = append(gone, x)
			}
		}
		s.mu.Unlock()
		for _, x := range gone {
			x.end()
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
			return
		}
		if s.sleep(gatherChanges) != nil {
			return
		}
	}
}

// fresh is the last question that a broker has answered.
type fresh struct {
	watch uint64
	sent  time.Time
}

// answered takes note of an answer to a question that was sent at sent, and wakes the consumers that waited for it.
func (s *Service) answered(broker int32, watch uint64, sent time.Time) {
	s.freshMu.Lock()
	s.fresh[broker] = fresh{watch, sent}
	var stale []*session
	for x, leader := range s.stale {
		if leader == broker {
			stale = append(stale, x)
			delete(s.stale, x)
		}
	}
	s.freshMu.Unlock()
	for _, x := range stale {
		x.wake()
	}
}

// isFresh says whether a broker has just answered, and in this watch. One that began later may not have told of all queues yet.
func (s *Service) isFresh(broker int32, watch uint64) bool {
	s.freshMu.RLock()
	defer s.freshMu.RUnlock()
	f := s.fresh[broker]
	return f.watch == watch && time.Since(f.sent) < freshFor
}

// wakeLater has the consumers of x woken when the leader has answered. Without a leader the next one's first answer does it.
func (s *Service) wakeLater(x *session, leader int32) {
	s.freshMu.Lock()
	defer s.freshMu.Unlock()
	s.stale[x] = leader
}
