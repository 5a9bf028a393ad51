package ledger

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// naive is the simplest possible ledger, with a map of all records and linear searches. The tests compare a Ledger with
// it.
type naive struct {
	time, next, end, seen int64
	limit                 int
	letters, single       bool
	closed, used          bool
	heldLimit, backLimit  int
	maxLength             int64
	retry                 [3]int64 // of, delay, limit
	growth                int64
	screened, byKey       bool
	forward               bool
	chosen                *naiveConsumer         // the active one
	admitted              int64                  // records from here on were admitted by the present frame
	more                  bool                   // the test uses what needs balsa.version 7
	links                 bool                   // the same for version 14
	records               map[int64]*naiveRecord // below next, not settled
	sessions              map[int32]*naiveSession
	consumers             []*naiveConsumer // as they were attached
	queue                 []*naiveConsumer // those that wait
	worker                *naiveConsumer
}

type naiveRecord struct {
	count, failures int
	due             int64
	reason          Reason
	holder          *naiveConsumer
	number          uint64
	prompt          bool
	priority        uint8
	key             uint64 // 0: none
	notes           Annotations
	behind          bool // an older record of the key is in the queue
}

// free says whether a consumer could get the record now.
func (r *naiveRecord) free() bool { return r.holder == nil && r.due == 0 && !r.behind }

type naiveSession struct {
	number, last uint64
	open         bool
}

type naiveConsumer struct {
	name            Consumer
	prefetch        int
	once            int
	credited, drain bool
	limit           uint64
	exclusive       bool
	last            uint64
	priority        int32
}

func newNaive() *naive {
	return &naive{
		limit: 65535, maxLength: -1, heldLimit: 1_000_000, backLimit: 1_000_000,
		records: map[int64]*naiveRecord{}, sessions: map[int32]*naiveSession{}, worker: &naiveConsumer{}, admitted: math.MaxInt64,
	}
}

// holds returns the offsets that c holds, by delivery number.
func (n *naive) holds(c *naiveConsumer) []int64 {
	var offsets []int64
	for o, r := range n.records {
		if r.holder == c {
			offsets = append(offsets, o)
		}
	}
	slices.SortFunc(offsets, func(a, b int64) int { return cmp.Compare(n.records[a].number, n.records[b].number) })
	return offsets
}

func (n *naive) count(f func(*naiveRecord) bool) (sum int) {
	for _, r := range n.records {
		if f(r) {
			sum++
		}
	}
	return sum
}

func (n *naive) held() int {
	return n.count(func(r *naiveRecord) bool { return r.holder != nil && r.holder != n.worker })
}

func (n *naive) find(name Consumer) *naiveConsumer {
	if name == Republisher {
		return n.worker
	}
	i := slices.IndexFunc(n.consumers, func(c *naiveConsumer) bool { return c.name == name })
	if i < 0 {
		return nil
	}
	return n.consumers[i]
}

// active are the consumers that get records in general.
func (n *naive) active() (active []*naiveConsumer) {
	for _, c := range n.consumers {
		if c.prefetch > 0 {
			active = append(active, c)
		}
	}
	slices.SortStableFunc(active, func(a, b *naiveConsumer) int { return cmp.Compare(b.priority, a.priority) })
	return active
}

// choose finds the consumer that gets all records if only one may.
func (n *naive) choose() {
	active := n.active()
	switch {
	case len(active) == 0:
		n.chosen = nil
	case !slices.Contains(active, n.chosen) || len(n.holds(n.chosen)) == 0:
		n.chosen = active[0]
	}
}

// sort maintains queue, the eligible consumers in the order in which they began to wait.
func (n *naive) sort() {
	may := func(c *naiveConsumer) bool {
		if c.once > 0 {
			return true
		}
		if c.credited && c.last >= c.limit {
			return false
		}
		return c.prefetch > len(n.holds(c)) && (!n.single || n.active()[0] == c && n.chosen == c)
	}
	n.choose()
	n.queue = slices.DeleteFunc(n.queue, func(c *naiveConsumer) bool { return !slices.Contains(n.consumers, c) || !may(c) })
	for _, c := range n.consumers {
		if may(c) && !slices.Contains(n.queue, c) {
			n.queue = append(n.queue, c)
		}
	}
}

func (n *naive) clean(c *naiveConsumer) {
	if c != n.worker && c.prefetch == 0 && c.once == 0 && len(n.holds(c)) == 0 {
		n.consumers = slices.DeleteFunc(n.consumers, func(o *naiveConsumer) bool { return o == c })
	}
	n.sort()
}

func (n *naive) finish(offset int64, outcome Outcome, due int64) {
	r := n.records[offset]
	if r.holder == n.worker && outcome != Released {
		outcome = Acked
	}
	r.holder, r.number, r.reason, r.prompt = nil, 0, 0, false
	switch outcome {
	case Acked:
		n.leave(offset)
		return
	case Rejected:
		n.die(offset, ReasonRejected)
		return
	case Expired:
		n.die(offset, ReasonExpired)
		return
	case Modified:
		if r.failures++; r.failures > n.limit {
			n.die(offset, ReasonDeliveryLimit)
			return
		}
	}
	if due == 0 && (outcome == Released && n.retry[0]%2 == 1 || outcome == Modified && n.retry[0] >= 2) {
		delay := n.retry[1] * int64(max(1, r.failures))
		switch n.growth {
		case BackoffExponential:
			delay = n.retry[1]
			for range r.failures - 1 {
				delay = min(2*delay, 1<<40)
			}
		case BackoffRocketMQ:
			minutes := []int64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 20, 30, 60, 120}
			if delay = 10_000 + 20_000*int64(max(r.failures-1, 0)); r.failures > 2 {
				delay = 60_000 * minutes[min(r.failures-3, len(minutes)-1)]
			}
		}
		if n.retry[2] > 0 && delay > n.retry[2] {
			delay = n.retry[2]
		}
		due = n.time + delay
	}
	n.offer(offset, due)
}

func (n *naive) offer(offset, due int64) {
	if r := n.records[offset]; due > n.time {
		r.due = due
	} else if r.due = 0; n.forward {
		n.bury(offset, ReasonForward)
	}
}

// leave settles a record.
func (n *naive) leave(offset int64) {
	r := n.records[offset]
	delete(n.records, offset)
	n.advance(r)
}

// advance unblocks the next record of a key after r has left the queue.
func (n *naive) advance(r *naiveRecord) {
	key := r.key
	if r.key = 0; key == 0 || r.behind {
		return
	}
	for _, o := range slices.Sorted(maps.Keys(n.records)) {
		if next := n.records[o]; next.key == key {
			next.behind = false
			n.offer(o, next.due)
			return
		}
	}
}

func (n *naive) bury(offset int64, reason Reason) {
	r := n.records[offset]
	n.worker.last++
	r.holder, r.number, r.reason, r.prompt = n.worker, n.worker.last, reason, false
}

func (n *naive) die(offset int64, reason Reason) {
	if !n.letters || reason == ReasonPurged {
		n.leave(offset)
		return
	}
	n.bury(offset, reason)
	n.advance(n.records[offset])
}

func (n *naive) detach(c *naiveConsumer, outcome Outcome) {
	for _, o := range n.holds(c) {
		n.finish(o, outcome, 0)
	}
	c.prefetch, c.once, c.exclusive = 0, 0, false
	n.clean(c)
}

func (n *naive) endSession(broker int32, outcome Outcome) {
	of := slices.DeleteFunc(slices.Clone(n.consumers), func(c *naiveConsumer) bool { return c.name.Broker != broker })
	slices.SortFunc(of, func(a, b *naiveConsumer) int { return cmp.Compare(a.name.ID, b.name.ID) })
	for _, c := range of {
		n.detach(c, outcome)
	}
	n.sessions[broker].open = false
}

func (n *naive) apply(time int64, commands []Command) {
	n.time = max(n.time, time)
	for _, c := range commands {
		s := n.sessions[c.Session.Broker]
		switch {
		case c.Seq == 0 && c.Kind == Open:
			continue
		case c.Seq == 0:
		case c.Kind == Open:
			if c.Seq != 1 || c.Session.Number == 0 || s != nil && s.number >= c.Session.Number {
				continue
			}
		default:
			if s == nil || !s.open || s.number != c.Session.Number || s.last+1 != c.Seq {
				continue
			}
			s.last++
		}
		n.command(&c, s)
		n.sort()
	}
	for _, o := range n.delayed() {
		if n.records[o].due <= n.time {
			n.offer(o, 0)
		}
	}
	n.assign()
	n.admitted = math.MaxInt64
	for _, c := range slices.Clone(n.consumers) {
		c.once = 0
		if c.drain {
			c.drain, c.limit = false, c.last
		}
		n.clean(c)
	}
	n.trim()
}

// delayed returns the records whose time has not come, in the order of their times.
func (n *naive) delayed() []int64 {
	return n.sorted(func(r *naiveRecord) bool { return r.holder == nil && r.due != 0 && !r.behind }, func(r *naiveRecord) int64 { return r.due })
}

// free returns the records below next that a consumer could get, in the order in which they would come.
func (n *naive) free() []int64 {
	return n.sorted((*naiveRecord).free, func(r *naiveRecord) int64 { return -int64(r.priority) })
}

func (n *naive) sorted(which func(*naiveRecord) bool, by func(*naiveRecord) int64) []int64 {
	offsets := slices.DeleteFunc(slices.Sorted(maps.Keys(n.records)), func(o int64) bool { return !which(n.records[o]) })
	slices.SortStableFunc(offsets, func(a, b int64) int { return cmp.Compare(by(n.records[a]), by(n.records[b])) })
	return offsets
}

func (n *naive) extend(records int64) {
	stored := n.end
	n.end += records
	n.assign()
	for o, r := range n.records {
		r.prompt = r.prompt || o >= stored
	}
	n.trim()
}

func (n *naive) ready() int64 {
	return n.end - n.next + int64(n.count((*naiveRecord).free))
}

// oldest returns the first ready records.
func (n *naive) oldest(most int, below int64) (offsets []int64) {
	for _, o := range n.free() {
		if o >= below {
			break
		}
		offsets = append(offsets, o)
	}
	for o := n.next; o < min(n.end, below); o++ {
		offsets = append(offsets, o)
	}
	return offsets[:min(len(offsets), most)]
}

func (n *naive) trim() {
	for n.maxLength >= 0 && n.ready() > n.maxLength {
		oldest := n.oldest(1, n.end)[0]
		if oldest == n.next {
			if n.letters && n.returned() >= n.backLimit {
				return
			}
			n.take()
		}
		n.die(oldest, ReasonMaxLength)
	}
}

func (n *naive) command(c *Command, s *naiveSession) {
	name := Consumer{c.Session, c.Consumer}
	found := n.find(name)
	switch c.Kind {
	case Open:
		if s != nil {
			n.endSession(c.Session.Broker, Modified)
		}
		n.sessions[c.Session.Broker] = &naiveSession{number: c.Session.Number, last: 1, open: true}
	case Attach:
		if s == nil || !s.open || s.number != c.Session.Number {
			return
		}
		if c.Once && c.Prefetch == 0 {
			if found != nil {
				found.prefetch, found.once, found.exclusive = 0, 0, false
				n.clean(found)
			}
			return
		}
		active := n.active()
		if found == nil || found.prefetch == 0 {
			if n.closed || !c.Once && len(active) > 0 && (c.Exclusive || active[0].exclusive) {
				return
			}
		}
		if found == nil {
			found = &naiveConsumer{name: name, priority: c.Priority}
		} else {
			n.consumers = slices.DeleteFunc(n.consumers, func(o *naiveConsumer) bool { return o == found && (found.prefetch == 0 || c.Once) })
		}
		if !slices.Contains(n.consumers, found) {
			n.consumers = append(n.consumers, found)
		}
		if c.Once {
			found.prefetch, found.once, found.exclusive = 0, int(c.Prefetch), false
			n.queue = slices.DeleteFunc(n.queue, func(o *naiveConsumer) bool { return o == found })
			return
		}
		if found.prefetch == 0 {
			found.exclusive, n.used = c.Exclusive, true
			if found.priority != c.Priority {
				found.priority = c.Priority
				n.queue = slices.DeleteFunc(n.queue, func(o *naiveConsumer) bool { return o == found })
			}
		}
		found.credited, found.drain, found.limit = c.Credited, c.Drain, c.Limit
		found.once, found.prefetch = 0, int(c.Prefetch)
		if c.Prefetch == 0 {
			found.prefetch = 2000
		}
	case Detach:
		if c.Consumer > 0 && found != nil {
			n.detach(found, c.Outcome)
		} else if c.Consumer == 0 && s != nil && s.number == c.Session.Number {
			n.endSession(c.Session.Broker, c.Outcome)
		}
	case Settle:
		if found == nil {
			return
		}
		last := found.last
		for _, r := range c.Ranges {
			for _, o := range n.holds(found) {
				if x := n.records[o]; r.First <= x.number && x.number <= min(r.Last, last) {
					if found != n.worker {
						maps.Copy(x.notes, c.Annotations)
					}
					n.finish(o, c.Outcome, c.Due)
				}
			}
		}
		n.clean(found)
	case Remove:
		for _, r := range c.Ranges {
			n.remove(r, c.Reason)
		}
	case Set:
		n.set(c.Setting, c.Value)
	case Admit:
		if n.screened && c.First == n.next {
			n.admit(c.Admitted)
		}
	case Relocate:
		if !n.screened || c.Copy != n.next || n.next == n.end {
			return
		}
		if r := n.records[c.First]; r != nil && r.holder == nil && !r.behind && r.due != 0 && r.due == c.Until {
			delete(n.records, c.First)
			n.records[n.next] = r
		}
		n.next++
	case EndDelay, Reschedule, DeadLetterDelayed:
		if r := n.records[c.First]; r != nil && r.holder == nil && !r.behind && r.due != 0 && r.due == c.Until {
			switch {
			case c.Kind == DeadLetterDelayed:
				r.due = 0
				n.die(c.First, ReasonUnanswered)
			case c.Discard:
				n.leave(c.First)
			default:
				n.offer(c.First, c.Due)
			}
		}
	}
}

func (n *naive) admit(list []Admission) {
	n.admitted = min(n.admitted, n.next)
	for _, a := range list {
		for range a.N {
			if n.next == n.end || !a.Discard && n.returned() >= n.backLimit {
				return
			}
			if a.Discard {
				n.next++
				continue
			}
			r, offset := n.take(), n.next-1
			r.priority = a.Priority
			if n.byKey && a.Key != 0 {
				r.behind = n.count(func(o *naiveRecord) bool { return o != r && o.key == a.Key }) > 0
				r.key = a.Key
			}
			if r.behind {
				r.due = a.Due
			} else {
				n.offer(offset, a.Due)
			}
		}
	}
}

func (n *naive) returned() int {
	return n.count(func(r *naiveRecord) bool { return r.holder == nil || r.holder == n.worker })
}

func (n *naive) remove(r Range, reason Reason) {
	in := func(o int64) bool { return r.First <= uint64(o) && uint64(o) <= r.Last }
	if reason == ReasonPurged {
		maps.DeleteFunc(n.records, func(o int64, x *naiveRecord) bool { return x.behind && in(o) })
	}
	for _, o := range n.free() {
		if in(o) {
			n.die(o, reason)
		}
	}
	if reason == ReasonPurged {
		for _, o := range slices.DeleteFunc(n.delayed(), func(o int64) bool { return !in(o) }) {
			n.leave(o)
		}
	}
	for n.next < n.end && in(n.next) {
		if n.letters && reason != ReasonPurged && n.returned() >= n.backLimit {
			return
		}
		n.take()
		n.die(n.next-1, reason)
	}
}

func (n *naive) take() *naiveRecord {
	r := &naiveRecord{notes: Annotations{}}
	if n.next < n.seen {
		r.count = 1
	}
	n.records[n.next] = r
	n.next++
	return r
}

func (n *naive) set(s Setting, v int64) {
	switch s {
	case DeliveryLimit:
		if n.limit = int(v); v < 0 {
			n.limit = 65535
		}
	case DeadLetters:
		n.letters = v != 0
	case SingleActive:
		n.single = v != 0
	case Closed:
		free := n.end - n.next + int64(n.count(func(r *naiveRecord) bool { return r.holder == nil || r.holder == n.worker }))
		if v == 0 || (v&CloseUnused == 0 || len(n.active()) == 0) && (v&CloseEmpty == 0 || free == 0) {
			n.closed = v != 0
		}
	case Start:
		v = min(max(v, 0), n.end)
		maps.DeleteFunc(n.records, func(o int64, r *naiveRecord) bool { return r.holder != n.worker || o >= v })
		n.seen, n.next = max(n.seen, n.next), v
		for _, c := range slices.Clone(n.consumers) {
			n.clean(c)
		}
	case Recovered:
		for _, b := range slices.Sorted(maps.Keys(n.sessions)) {
			n.endSession(b, Released)
		}
		n.seen = n.end
	case UnackedLimit:
		n.heldLimit = int(max(v, 1))
	case PendingLimit:
		n.backLimit = int(max(v, 1))
	case MaxLength:
		n.maxLength = v
	case RetryOn, RetryDelay, RetryDelayLimit:
		n.retry[s-RetryOn] = v
	case NeedsAdmission:
		n.screened = v != 0
	case OrderByKey:
		n.byKey = v != 0
	case Forward:
		n.forward = v != 0
	case RetryBackoff:
		n.growth = v
	}
}

func (n *naive) assign() {
	for n.sort(); len(n.queue) > 0 && n.held() < n.heldLimit; n.sort() {
		var r *naiveRecord
		offset := n.next
		if free := n.free(); len(free) > 0 {
			offset = free[0]
			r = n.records[offset]
		} else {
			if n.screened || n.next == n.end || n.returned() >= n.backLimit {
				return
			}
			r = n.take()
		}
		i := 0
		for k, other := range n.queue {
			if other.priority > n.queue[i].priority {
				i = k
			}
		}
		c := n.queue[i]
		n.queue = append(slices.Delete(n.queue, i, i+1), c)
		r.prompt = r.prompt || offset >= n.admitted
		c.last++
		c.once = max(c.once-1, 0)
		r.count++
		r.holder, r.number = c, c.last
	}
}
