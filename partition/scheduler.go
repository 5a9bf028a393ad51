package partition

import (
	"cmp"
	"container/list"
	"sync"
	"time"
)

const (
	// minRounds is the lowest limit on open rounds.
	minRounds = 16
	// maxTurns bounds the wait. The limit admits all waiting partitions in this many round trips.
	maxTurns = 8
	// roundJitter is added to the durations with which rounds are compared.
	roundJitter = 10 * time.Millisecond
	// slowRound is the duration above which a round counts as slow even if no recent round was faster.
	slowRound = 200 * time.Millisecond
	// overtaken is how many times older than a committed round an open round may be, and still count.
	overtaken = 5
	// The limit doubles if no round is committed for three times the usual duration of a round, within these bounds.
	minStall, maxStall = 200 * time.Millisecond, time.Second
	// fastestFor is the period of a recentMinimum.
	fastestFor = 10 * time.Second
)

// Scheduler limits the open rounds of a broker's leaders. A round is a set of proposals that Raft stores, replicates
// and commits together, and its cost hardly depends on their number. A partition that waits for its turn collects
// proposals, so an overloaded broker does less work for each of them.
//
// The limit adapts like a congestion window. It grows while rounds are quick, so partitions wait only if they would
// otherwise wait for the CPU or the disk. The zero value is ready to use.
type Scheduler struct {
	mu      sync.Mutex // guards the fields below; may be taken under Partition.mu
	open    list.List  // of *slot, oldest first
	limit   int
	waiting turnQueue
	peak    int // the most partitions that have waited at once since none waited
	fastest recentMinimum
	usual   time.Duration // moving average of the rounds

	watching  bool // checkProgress is scheduled
	committed bool // a round was committed since then
}

// slot is the permission for one round. Its holder must pass it to commit or cancel.
type slot struct {
	began   time.Time
	counted *list.Element // in Scheduler.open, or nil
}

// begin returns a slot if the limit allows it. Otherwise it returns nil, and later calls turn on a new goroutine.
func (s *Scheduler) begin(team, topic string, turn func(*slot)) *slot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting.len == 0 && s.open.Len() < max(s.limit, minRounds) {
		return s.newSlot()
	}
	s.waiting.push(team, topic, turn)
	s.peak = max(s.peak, s.waiting.len)
	s.admit()
	return nil
}

func (s *Scheduler) newSlot() *slot {
	x := &slot{began: time.Now()}
	x.counted = s.open.PushBack(x)
	return x
}

// release stops counting a slot, and reports whether it still counted.
func (s *Scheduler) release(x *slot) bool {
	if x.counted == nil {
		return false
	}
	s.open.Remove(x.counted)
	x.counted = nil
	return true
}

// commit ends a round that was committed, and adapts the limit to its duration.
func (s *Scheduler) commit(x *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.release(x) {
		return
	}
	now := time.Now()
	took := now.Sub(x.began)
	s.fastest.add(took, now)
	if took > min(2*s.fastest.value()+roundJitter, slowRound) {
		s.limit--
	} else if s.waiting.len > 0 {
		s.limit++
	}
	s.committed = true
	s.usual += (took - s.usual) / 16
	// Much older rounds do not wait for the resources that all rounds share, but for example for a slow follower.
	cutoff := now.Add(-overtaken * (took + roundJitter))
	for e := s.open.Front(); e != nil && e.Value.(*slot).began.Before(cutoff); e = s.open.Front() {
		s.release(e.Value.(*slot))
	}
	s.admit()
}

// cancel returns a slot that was not used, or whose round has failed.
func (s *Scheduler) cancel(x *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release(x)
	s.admit()
}

// admit opens the rounds for which there is room. mu must be held.
func (s *Scheduler) admit() {
	s.limit = max(s.limit, minRounds, s.peak/maxTurns)
	for s.waiting.len > 0 && s.open.Len() < s.limit {
		go s.waiting.pop()(s.newSlot())
	}
	if s.waiting.len == 0 {
		s.peak = 0
	} else if !s.watching {
		s.watching, s.committed = true, false
		time.AfterFunc(min(max(3*s.usual, minStall), maxStall), s.checkProgress)
	}
}

// checkProgress raises the limit if nothing is committed, so that groups without a majority cannot block others.
func (s *Scheduler) checkProgress() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watching = false; !s.committed && s.waiting.len > 0 {
		s.limit = 2 * s.open.Len()
	}
	s.admit()
}

// turnQueue holds the waiting partitions. Teams take turns, and so do the topics of each, so that a team with thousands
// of busy queues or a topic with thousands of busy partitions does not delay the others.
type turnQueue struct {
	len    int
	teams  []*teamTurns
	byTeam map[string]*teamTurns
}

// teamTurns holds the waiting partitions of one team.
type teamTurns struct {
	name   string
	topics []string
	turns  map[string][]func(*slot)
}

func (q *turnQueue) push(team, topic string, turn func(*slot)) {
	t := q.byTeam[team]
	if t == nil {
		if q.byTeam == nil {
			q.byTeam = map[string]*teamTurns{}
		}
		t = &teamTurns{name: team, turns: map[string][]func(*slot){}}
		q.byTeam[team] = t
		q.teams = append(q.teams, t)
	}

	if len(t.turns[topic]) == 0 {
		t.topics = append(t.topics, topic)
	}
	t.turns[topic] = append(t.turns[topic], turn)
	q.len++
}

func (q *turnQueue) pop() func(*slot) {
	t := q.teams[0]
	topic := t.topics[0]
	turns := t.turns[topic]
	q.teams = q.teams[1:]
	t.topics = t.topics[1:]
	q.len--

	// The topic and its team go to the end of their lines, unless nothing of theirs waits.
	if len(turns) == 1 {
		delete(t.turns, topic)
	} else {
		t.turns[topic] = turns[1:]
		t.topics = append(t.topics, topic)
	}
	if len(t.topics) == 0 {
		delete(q.byTeam, t.name)
	} else {
		q.teams = append(q.teams, t)
	}
	return turns[0]
}

// recentMinimum is the shortest duration of the current and the previous period.
type recentMinimum struct {
	current, previous time.Duration
	since             time.Time
}

func (m *recentMinimum) add(d time.Duration, now time.Time) {
	if now.Sub(m.since) > fastestFor {
		m.previous, m.current, m.since = cmp.Or(m.current, d), d, now
	}
	m.current = min(m.current, d)
}

func (m *recentMinimum) value() time.Duration { return min(m.current, m.previous) }
