package leader

import (
	"cmp"
	"container/heap"
	"crypto/sha256"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A half message is a message that is not delivered until its sender commits it, as in RocketMQ's transactional
// messages. A half queue has two kinds of records: half messages, and decisions that commit or roll back the half
// messages of one transaction. The ledger admits both kinds as delayed records that never become due. If no decision
// arrives, the leader asks the sender for one by publishing a check.
//
// The leader reads the records in log order. For a decision, it logs EndDelay for the preceding half messages, and only
// then removes the decision (rule Q19). A new leader therefore finds all unfinished work in the ledger.

const (
	// Undecided is the due time of a record in a half queue, far in the future. The ledger counts the checks that were
	// sent for a record by adding their number to this time.
	Undecided = 1 << 61
	// examineAtOnce bounds the records that are read for one proposal.
	examineAtOnce = 5000
)

// halves is the leader's index of the undecided records in its ledger. Only maintainOnce uses it.
type halves struct {
	next     int64   // the first offset that was not yet added to x.unread
	unread   []*half // records that the leader has not read yet, sorted by offset
	byID     map[string][]*half
	schedule checkHeap
	checks   checksInFlight

	// The next checks to send are those that were due at the time x.asOf. They are sent only after the leader has read
	// all records below x.stored, which was the end of the log at that time.
	asOf   time.Time // zero if no checks are waiting
	stored int64
}

// half is an undecided record in the ledger.
type half struct {
	offset    int64
	id        string    // see indexKey; if it is empty, the message is dead-lettered
	checks    int64     // the number of checks that the ledger has counted
	at        time.Time // the time of the next check
	heapIndex int       // -1 while the record is not in halves.schedule
	decided   bool
}

func (h *half) command(kind ledger.Kind) ledger.Command {
	return ledger.Command{Kind: kind, First: h.offset, Until: Undecided + h.checks}
}

// maintainHalves applies new decisions, and sends checks for undecided half messages.
func (l *Leadership) maintainHalves(c *options.HalfCheck) {
	t := &l.maintenance
	var err error
	if t.halves == nil {
		t.halves, err = l.loadHalves()
	}
	if err == nil {
		if x := t.halves; x.asOf.IsZero() {
			x.asOf = time.Now()
			l.View(func(state *ledger.Ledger) { x.stored = state.End() })
		}
		l.AwaitAdmitted(l.ctx)
		err = l.examine(t.halves, c)
	}
	switch limits := t.limits.Load(); {
	case err != nil:
	case len(t.halves.unread) > 0:
		l.schedule(0)
	// An open transaction is holding records back. Their admission triggers the next run.
	case l.unexamined(t.halves):
	case limits.OnHold && !l.noticeProducers(limits): // unanswered checks would dead-letter the restored messages
		t.halves.asOf = time.Time{}
	default: // all decisions stored before halves.asOf are applied (rule Q20)
		err = l.sendChecks(t.halves, c, t.halves.asOf)
		t.halves.asOf = time.Time{}
	}
	if err != nil {
		t.halves = nil // a command may or may not have been logged, so reload from the ledger
		l.schedule(readRetry)
	}
}

// unexamined reports whether any record that was stored before x.asOf is not yet admitted, or not yet added to
// x.unread.
func (l *Leadership) unexamined(x *halves) (some bool) {
	l.View(func(state *ledger.Ledger) { some = x.next < min(x.stored, state.Next()+state.Unadmitted()) })
	return some
}

// loadHalves lists the undecided records in the ledger.
func (l *Leadership) loadHalves() (*halves, error) {
	// An empty proposal waits until all earlier commands are applied. A new leader of a sleeping partition has none.
	if first := !l.maintenance.halvesLoaded; !first || !l.log.Sleep().Asleep() {
		if err := l.propose(&proposal{}); err != nil {
			return nil, err
		}
	}
	l.maintenance.halvesLoaded = true
	x := &halves{byID: map[string][]*half{}}
	l.View(func(state *ledger.Ledger) {
		x.next = state.Next()
		state.EachDelayed(func(offset, due int64) bool {
			x.unread = append(x.unread, &half{offset: offset, checks: due - Undecided})
			return true
		})
	})
	slices.SortFunc(x.unread, func(a, b *half) int { return cmp.Compare(a.offset, b.offset) })
	return x, nil
}

// examine reads the next records, and logs the commands for the decisions among them.
func (l *Leadership) examine(x *halves, c *options.HalfCheck) error {
	var end int64
	l.View(func(state *ledger.Ledger) {
		for end = state.End(); x.next < state.Next(); x.next++ {
			if state.DelayedUntil(x.next, Undecided) {
				x.unread = append(x.unread, &half{offset: x.next})
			}
		}
	})
	l.maintenance.examined.Store(x.next)
	var commands []ledger.Command
	var committed, rolledBack int64
	n := min(len(x.unread), examineAtOnce)
	for _, h := range x.unread[:n] {
		m, err := l.messages.read(l, h.offset, end)
		if errors.Is(err, rpc.ErrNoMessage) { // the record was purged
			continue
		}
		if err != nil {
			l.s.Log.Error("A half message cannot be read", "queue", l.queue, "offset", h.offset, "err", err)
			return err
		}
		id, decision, _ := m.message.Half() // gateways refuse malformed headers, but Kafka clients bypass them
		id = indexKey(id)
		if decision == "" {
			x.add(h, id, l.firstCheck(h, &m, c))
			continue
		}
		var decided []*half
		if offset, ok := m.message.HalfOffset(); ok && l.brokerOnly { // rule R12
			decided = x.takeOne(id, offset)
		} else {
			decided = x.takeAll(id)
		}
		if decision == message.Commit {
			committed += int64(len(decided))
		} else {
			rolledBack += int64(len(decided))
		}
		commands = append(commands, x.decide(h, decided, decision)...)
	}
	clear(x.unread[:n])
	x.unread = x.unread[n:]
	if len(commands) == 0 {
		return nil
	}
	if err := l.propose(&proposal{commands: commands}); err != nil {
		return err
	}
	l.s.Counters.Committed.Add(committed)
	l.s.Counters.RolledBack.Add(rolledBack)
	return nil
}

// indexKey returns the form of a transaction ID in the index. It has a fixed size, so that halfBytes holds for any ID.
func indexKey(id string) string {
	if id == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(id))
	return string(sum[:16])
}

// takeAll removes the half messages of a transaction from x.byID, and returns them.
func (x *halves) takeAll(id string) []*half {
	all := x.byID[id]
	delete(x.byID, id)
	return all
}

// takeOne is like takeAll, but only for the half message at an offset.
func (x *halves) takeOne(id string, offset int64) []*half {
	for _, h := range x.byID[id] {
		if h.offset == offset {
			x.forget(h)
			return []*half{h}
		}
	}
	return nil
}

// decide returns the commands that apply the decision in record h to some half messages.
func (x *halves) decide(h *half, decided []*half, decision string) (commands []ledger.Command) {
	for _, waiting := range decided {
		hasten := waiting.command(ledger.EndDelay)
		hasten.Discard = decision == message.Rollback
		commands = append(commands, hasten)
		waiting.decided = true
		if waiting.heapIndex >= 0 { // a message is not in the heap while a check for it is in flight
			heap.Remove(&x.schedule, waiting.heapIndex)
		}
	}
	done := h.command(ledger.EndDelay)
	done.Discard = true
	return append(commands, done)
}

// firstCheck returns the time of this leader's first check for a half message.
func (l *Leadership) firstCheck(h *half, m *stored, c *options.HalfCheck) time.Time {
	if h.checks > 0 {
		return time.Now().Add(c.Interval) // the previous leader may have just sent a check
	}
	now, _ := l.s.Clock()
	age := time.Duration(max(now-m.time, 0)) * time.Millisecond
	return time.Now().Add(m.message.FirstCheck(c.After) - age)
}

// add indexes a half message until its decision arrives.
func (x *halves) add(h *half, id string, at time.Time) {
	h.id, h.at = id, at
	if id == "" {
		h.at = time.Time{}
	} else {
		x.byID[id] = append(x.byID[id], h)
	}
	heap.Push(&x.schedule, h)
}

// forget removes one half message from x.byID. The search is short, because the oldest message of a transaction usually
// leaves first.
func (x *halves) forget(h *half) {
	list := x.byID[h.id]
	if i := slices.Index(list, h); i >= 0 {
		list[i], list = list[0], list[1:]
	}
	if x.byID[h.id] = list; len(list) == 0 {
		delete(x.byID, h.id)
	}
}

// checkHeap is a heap of half messages, ordered by the time of their next check.
type checkHeap []*half

func (s checkHeap) Len() int { return len(s) }

func (s checkHeap) Less(i, j int) bool { return s[i].at.Before(s[j].at) }

func (s checkHeap) Swap(i, j int) {
	s[i], s[j] = s[j], s[i]
	s[i].heapIndex, s[j].heapIndex = i, j
}

func (s *checkHeap) Push(x any) {
	h := x.(*half)
	h.heapIndex, *s = len(*s), append(*s, h)
}

func (s *checkHeap) Pop() any {
	last := len(*s) - 1
	h := (*s)[last]
	(*s)[last], *s = nil, (*s)[:last]
	h.heapIndex = -1
	return h
}

// checksInFlight tracks the checks that are being published to the check queue. They are limited by maxInFlight and
// maxInFlightBytes, as dead-lettered messages are.
type checksInFlight struct {
	count int   // used only by maintainOnce
	bytes int64 // used only by maintainOnce

	mu      sync.Mutex // guards arrived
	arrived []*halfCheck
}

// halfCheck is one check in flight.
type halfCheck struct {
	l     *Leadership
	of    *checksInFlight
	about *half
	bytes int64
}

// Confirmed passes the finished check to logChecks. The check counts toward the limit even if the check queue is full
// or missing, as if the sender had not answered.
func (q *halfCheck) Confirmed([]uint64, error) {
	q.of.mu.Lock()
	q.of.arrived = append(q.of.arrived, q)
	q.of.mu.Unlock()
	q.l.schedule(0)
}

// sendChecks sends the checks that are due at the given time. A half message that has used up its checks is
// dead-lettered one interval after the last check.
func (l *Leadership) sendChecks(x *halves, c *options.HalfCheck, now time.Time) error {
	if err := l.logChecks(x, c); err != nil {
		return err
	}
	var dead []ledger.Command
	for len(x.schedule) > 0 && x.checks.count < maxInFlight && x.checks.bytes < maxInFlightBytes {
		h := x.schedule[0]
		if h.at.After(now) || len(dead) == examineAtOnce {
			l.schedule(time.Until(h.at))
			break
		}
		heap.Pop(&x.schedule)
		waits, end := false, int64(0)
		l.View(func(state *ledger.Ledger) {
			waits, end = state.DelayedUntil(h.offset, Undecided+h.checks),
				state.End()
		})
		switch {
		case !waits: // the message was purged or cancelled
			x.forget(h)
		case h.checks >= c.Limit || h.id == "":
			dead = append(dead, h.command(ledger.DeadLetterDelayed))
			x.forget(h)
		default:
			if err := l.sendCheck(&x.checks, c, h, end); err != nil {
				return err
			}
		}
	}
	if len(dead) == 0 {
		return nil
	}
	if err := l.propose(&proposal{commands: dead}); err != nil {
		return err
	}
	l.s.Counters.Unanswered.Add(int64(len(dead)))
	return nil
}

// sendCheck publishes a copy of a half message to the check queue.
func (l *Leadership) sendCheck(a *checksInFlight, c *options.HalfCheck, h *half, end int64) error {
	from, err := l.messages.read(l, h.offset, end)
	if err != nil {
		return err
	}
	m := from.message.With(message.HeaderHalfQuestion, h.checks+1)
	if l.brokerOnly {
		m = m.With(message.HeaderHalfOffset, h.offset)
	}
	if message.MayDelay(m.Properties) {
		m = m.With(message.HeaderDeliverAt, 0) // the delay applies to the target, not to the check
	}
	m.Exchange, m.RoutingKey, m.Letter = "", c.Queue, false
	m.FromBroker = l.brokerOnly
	q := &halfCheck{l: l, of: a, about: h, bytes: inFlightSize(m)}
	a.count++
	a.bytes += q.bytes
	to := l.s.queueTarget(l.name().VHost, c.Queue)
	if len(to) == 0 {
		q.Confirmed(nil, errNoTarget)
		return nil
	}
	to[0].Key, to[0].Keyed = string(from.key), from.key != nil
	l.s.publisher.Send(to, m, q, 0)
	return nil
}

// logChecks records the finished checks in the ledger, and schedules the next check for each message.
func (l *Leadership) logChecks(x *halves, c *options.HalfCheck) error {
	a := &x.checks
	a.mu.Lock()
	arrived := a.arrived
	a.arrived = nil
	a.mu.Unlock()
	l.s.Counters.Checks.Add(int64(len(arrived)))
	var commands []ledger.Command
	for _, q := range arrived {
		a.count--
		a.bytes -= q.bytes
		if h := q.about; !h.decided {
			count := h.command(ledger.Reschedule)
			h.checks++
			count.Due, h.at = Undecided+h.checks, time.Now().Add(c.Interval)
			commands = append(commands, count)
			heap.Push(&x.schedule, h)
		}
	}
	if len(commands) == 0 {
		return nil
	}
	return l.propose(&proposal{commands: commands})
}
