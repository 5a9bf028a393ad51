package ledger

import (
	"cmp"
	"maps"
	"slices"
)

// consumer is one consumer and what it holds. One that gets no more records has a prefetch of 0, and is forgotten when it holds none.
type consumer struct {
	session   *session // nil for the Worker
	id        uint64
	prefetch  int
	until     uint64 // it gets deliveries up to this number in the present frame; 0 between frames
	exclusive bool
	priority  int32
	last      uint64 // the number of its last delivery
	mark      uint64 // the last number that its session has settled
	held      deliveries

	links [3]link
	frame uint64 // the last frame that settled for it: see encoder.follows
}

// session is the latest session of a broker.
type session struct {
	broker    int32
	number    uint64
	last      uint64 // its last command
	open      bool
	consumers map[uint64]*consumer
	fresh     list // consumers with new deliveries, for Ledger.Fresh. It is no part of the state

	frame, framed uint64 // the last frame with a command of the session, and the number of this command: see encoder.follows
}

func (s *session) sorted() []*consumer {
	return slices.SortedFunc(maps.Values(s.consumers), func(a, b *consumer) int { return cmp.Compare(a.id, b.id) })
}

// list is a list of consumers. Each consumer has a link for each kind of list.
type list struct {
	kind        int
	first, last *consumer
}

const (
	attached = iota // Ledger.attached
	waiting         // Ledger.waiting
	fresh           // session.fresh
)

type link struct {
	before, after *consumer
	in            bool
}

// push puts c at the end, unless it is in the list.
func (l *list) push(c *consumer) {
	k := &c.links[l.kind]
	if k.in {
		return
	}
	*k = link{before: l.last, in: true}
	if l.last == nil {
		l.first = c
	} else {
		l.last.links[l.kind].after = c
	}
	l.last = c
}

// drop takes c out, if it is in the list.
func (l *list) drop(c *consumer) {
	k := &c.links[l.kind]
	if !k.in {
		return
	}
	if k.before == nil {
		l.first = k.after
	} else {
		k.before.links[l.kind].after = k.after
	}
	if k.after == nil {
		l.last = k.before
	} else {
		k.after.links[l.kind].before = k.before
	}
	*k = link{}
}

// ranked is a list of consumers by priority, the highest first. Consumers of the same priority stand as they came.
type ranked struct {
	kind   int
	levels []level // none is empty
}

type level struct {
	priority int32
	list
}

func (r *ranked) first() *consumer {
	if len(r.levels) == 0 {
		return nil
	}
	return r.levels[0].first
}

func (r *ranked) find(priority int32) (int, bool) {
	return slices.BinarySearchFunc(r.levels, priority, func(l level, p int32) int { return cmp.Compare(p, l.priority) })
}

// push puts c behind all others of its priority, unless it is in the list.
func (r *ranked) push(c *consumer) {
	if c.links[r.kind].in {
		return
	}
	i, found := r.find(c.priority)
	if !found {
		r.levels = slices.Insert(r.levels, i, level{priority: c.priority, list: list{kind: r.kind}})
	}
	r.levels[i].push(c)
}

// drop takes c out, if it is in the list.
func (r *ranked) drop(c *consumer) {
	if !c.links[r.kind].in {
		return
	}
	i, _ := r.find(c.priority)
	if r.levels[i].drop(c); r.levels[i].first == nil {
		r.levels = slices.Delete(r.levels, i, i+1)
	}
}

// turn puts c, which is in the list, behind all others of its priority.
func (r *ranked) turn(c *consumer) {
	if c.links[r.kind].after == nil {
		return
	}
	i, _ := r.find(c.priority)
	r.levels[i].drop(c)
	r.levels[i].push(c)
}

func (r *ranked) each(f func(*consumer)) {
	for i := range r.levels {
		for c := r.levels[i].first; c != nil; c = c.links[r.kind].after {
			f(c)
		}
	}
}

// session returns the latest session of a broker, or nil.
func (l *Ledger) session(broker int32) *session {
	if i, found := l.findSession(broker); found {
		return l.sessions[i]
	}
	return nil
}

func (l *Ledger) findSession(broker int32) (int, bool) {
	return slices.BinarySearchFunc(l.sessions, broker, func(s *session, b int32) int { return cmp.Compare(s.broker, b) })
}

// consumer returns the consumer that c names, or nil.
func (l *Ledger) consumer(c Consumer) *consumer {
	if c == Republisher {
		return &l.worker
	}
	if s := l.session(c.Broker); s != nil && s.number == c.Number {
		return s.consumers[c.ID]
	}
	return nil
}

// wants says whether c may hold one more record.
func (l *Ledger) wants(c *consumer) bool {
	return c.until > c.last || c.prefetch > c.held.held && (!l.single || c == l.active && c == l.attached.first())
}

// choose decides which consumer is active with the setting SingleActive: the first one with the highest priority. Another one stays active until it
// holds nothing, so that no two work at the same time.
func (l *Ledger) choose() {
	first, before := l.attached.first(), l.active
	if before == nil || before.held.held == 0 || !before.links[attached].in {
		l.active = first
	}
	for _, c := range []*consumer{before, first} { // one may get records now, the other none
		if c != nil && c.links[attached].in {
			l.refresh(c)
		}
	}
}

// refresh puts c into the list of waiting consumers or takes it out. It must be called whenever the answer may have changed.
func (l *Ledger) refresh(c *consumer) {
	if c == l.active && c.held.held == 0 && c != l.attached.first() && c.links[attached].in {
		l.choose() // which refreshes c
		return
	}
	if l.wants(c) {
		l.waiting.push(c)
	} else {
		l.waiting.drop(c)
	}
}

// retire ends the assignments to c. The caller calls forget when it is done with c.
func (l *Ledger) retire(c *consumer) {
	if c.links[attached].in {
		l.attached.drop(c)
		l.consumers--
		l.choose()
	}
	c.prefetch, c.until, c.exclusive = 0, 0, false
	l.waiting.drop(c)
}

// forget removes c if it gets no more records and holds none.
func (l *Ledger) forget(c *consumer) {
	if c.prefetch == 0 && c.until == 0 && c.held.held == 0 && c.session != nil {
		c.session.fresh.drop(c)
		delete(c.session.consumers, c.id)
		l.known--
	}
}

// release returns all that c holds, and removes it.
func (l *Ledger) release(c *consumer, outcome Outcome) {
	for i := c.held.head; i < len(c.held.list); i++ {
		if c.held.list[i].offset != settled {
			l.held--
			l.finish(c.held.end(i), outcome, 0)
		}
	}
	c.held = deliveries{}
	l.retire(c)
	l.forget(c)
}

// endSession returns all that the consumers of s hold, and removes them. The order matters if records die.
func (l *Ledger) endSession(s *session, outcome Outcome) {
	s.open = false
	for _, c := range s.sorted() {
		l.release(c, outcome)
	}
}
