package ledger

import (
	"cmp"
	"maps"
	"slices"
)

// consumer is a consumer and its unacknowledged records. A canceled consumer has a prefetch of 0, and is removed once
// it holds no records.
type consumer struct {
	session     *session // nil for the Republisher
	id          uint64
	prefetch    int
	until       uint64 // for Command.Once: the highest delivery number allowed in this frame; otherwise 0
	credited    bool   // see Command.Credited
	drain       bool   // the credit ends with this frame
	limit       uint64 // if credited, the highest delivery number allowed
	exclusive   bool
	priority    int32
	last        uint64 // the number of its last delivery
	lastSettled uint64 // the last delivery number that its session has settled
	unacked     deliveries

	links [3]link
	frame uint64 // the last encoded frame with a Settle for this consumer; see encoder.follows
}

// session is the latest session of a broker.
type session struct {
	broker    int32
	number    uint64
	last      uint64 // the sequence number of its last command
	open      bool
	consumers map[uint64]*consumer
	fresh     list // consumers with new deliveries, for DrainAssigned; not replicated

	// frame is the last encoded frame with a command of this session, and framed is that command's sequence number.
	frame, framed uint64
}

func (s *session) sorted() []*consumer {
	return slices.SortedFunc(maps.Values(s.consumers), func(a, b *consumer) int { return cmp.Compare(a.id, b.id) })
}

// list is an intrusive list of consumers. Each consumer has one link for each kind of list.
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

// push appends c, unless it is already in the list.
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

// drop removes c, if it is in the list.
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

// ranked lists consumers by descending priority, and in insertion order within a priority.
type ranked struct {
	kind   int
	levels []level // no level is empty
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

// push appends c to its priority level, unless it is already in the list.
func (r *ranked) push(c *consumer) {
	if c.links[r.kind].in {
		return
	}
	i, found := r.find(c.priority)
	if !found {
		r.levels = slices.Insert(r.levels, i, level{priority: c.priority, kind: r.kind})
	}
	r.levels[i].push(c)
}

// drop removes c, if it is in the list.
func (r *ranked) drop(c *consumer) {
	if !c.links[r.kind].in {
		return
	}
	i, _ := r.find(c.priority)
	r.levels[i].drop(c)
	if r.levels[i].first == nil {
		r.levels = slices.Delete(r.levels, i, i+1)
	}
}

// turn moves c, which must be in the list, to the back of its priority level.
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

// consumer looks up c, and returns nil if it is unknown.
func (l *Ledger) consumer(c Consumer) *consumer {
	if c == Republisher {
		return &l.republisher
	}
	if s := l.session(c.Broker); s != nil && s.number == c.Number {
		return s.consumers[c.ID]
	}
	return nil
}

// wants reports whether c may be assigned another record.
func (l *Ledger) wants(c *consumer) bool {
	if c.credited && c.last >= c.limit {
		return false
	}
	return c.until > c.last || c.prefetch > c.unacked.n && (!l.single || c == l.active && c == l.attached.first())
}

// HasIdleConsumer reports whether a consumer of at least the given priority has room for a record.
func (l *Ledger) HasIdleConsumer(priority int32) bool {
	first := l.waiting.first()
	return first != nil && first.priority >= priority
}

// chooseActive selects the active consumer for SingleActive: the first attached consumer with the highest priority. The
// previous active consumer stays active until it has settled all its records, so that two consumers never work at the
// same time.
func (l *Ledger) chooseActive() {
	first, before := l.attached.first(), l.active
	if before == nil || before.unacked.n == 0 || !before.links[attached].in {
		l.active = first
	}
	for _, c := range []*consumer{before, first} { // the eligibility of both may have changed
		if c != nil && c.links[attached].in {
			l.refresh(c)
		}
	}
}

// refresh adds c to the waiting list or removes it. It must be called whenever the result of l.wants(c) may have
// changed.
func (l *Ledger) refresh(c *consumer) {
	if c == l.active && c.unacked.n == 0 && c != l.attached.first() && c.links[attached].in {
		l.chooseActive() // this refreshes c too
		return
	}
	if l.wants(c) {
		l.waiting.push(c)
	} else {
		l.waiting.drop(c)
	}
}

// retire stops assigning records to c. The caller must call l.forget afterwards.
func (l *Ledger) retire(c *consumer) {
	if c.links[attached].in {
		l.attached.drop(c)
		l.consumers--
		l.chooseActive()
	}
	c.prefetch, c.until, c.exclusive = 0, 0, false
	c.credited, c.drain, c.limit = false, false, 0
	l.waiting.drop(c)
}

// forget removes c if it receives no more records and has none that are unacknowledged.
func (l *Ledger) forget(c *consumer) {
	if c.prefetch == 0 && c.until == 0 && c.unacked.n == 0 && c.session != nil {
		c.session.fresh.drop(c)
		delete(c.session.consumers, c.id)
		l.known--
	}
}

// release ends all deliveries of c with the outcome, and removes c. See the setting KeepFailed for an exception.
func (l *Ledger) release(c *consumer, outcome Outcome) {
	for i := c.unacked.head; i < len(c.unacked.list); i++ {
		if c.unacked.list[i].offset != settled {
			l.unacked--
			l.finish(c.unacked.end(i), outcome, 0)
			if l.keepFailed {
				outcome = Released // the later deliveries have only waited behind this one
			}
		}
	}
	c.unacked = deliveries{}
	l.retire(c)
	l.forget(c)
}

// endSession releases all consumers of s. It uses a fixed order, because the order determines the order of
// dead-lettered records.
func (l *Ledger) endSession(s *session, outcome Outcome) {
	s.open = false
	for _, c := range s.sorted() {
		l.release(c, outcome)
	}
}
