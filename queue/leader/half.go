package leader

import (
	"cmp"
	"container/heap"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/options"
	"github.com/balsa-broker/balsa/queue/rpc"
)

// A half queue has two kinds of records: half messages, and decisions that commit or roll back those of one transaction. The ledger takes both
// as delayed records whose time never comes. The leader reads them in the order of the log. For a decision it logs EndDelay for the half messages
// before it, and only then removes the decision (rule Q19). So a new leader finds everything in the ledger that is still to be done.

const (
	// Undecided is the time of a record in a half queue, in ms since 1970. The number of questions that were asked about it is added.
	Undecided = 1 << 61
	// examineAtOnce bounds the records that are read for one proposal.
	examineAtOnce = 5000
)

// halves is what the leader knows of the half messages in its ledger. Only tendOnce uses it.
type halves struct {
	next     int64   // the records from here on were never listed in unread
	unread   []*half // by offset
	byID     map[string][]*half
	schedule checkHeap
	checks   checksInFlight

	// The next questions are those that were due at the time asOf. They wait until the records that were stored then have been read.
	asOf   time.Time // zero: no questions wait
	stored int64
}

// half is one record that waits in the ledger.
type half struct {
	offset    int64
	id        string    // of the transaction; empty: the message names none, so it dies
	checks    int64     // questions that the ledger has counted
	at        time.Time // of the next question
	heapIndex int       // in the schedule; -1: it is not there
	decided   bool
}

func (h *half) command(kind ledger.Kind) ledger.Command {
	return ledger.Command{Kind: kind, First: h.offset, Until: Undecided + h.checks}
}

// maintainHalves carries out new decisions, and asks about half messages that have none.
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
	switch {
	case err != nil:
	case len(t.halves.unread) > 0:
		l.schedule(0)
	case l.unexamined(t.halves): // an open transaction holds them back. The queue is tended when the ledger takes them
	default: // every decision that was stored at asOf is carried out (rule Q20)
		err = l.sendChecks(t.halves, c, t.halves.asOf)
		t.halves.asOf = time.Time{}
	}
	if err != nil {
		t.halves = nil // a command may have been logged or not: the ledger knows
		l.schedule(readRetry)
	}
}

// unexamined says that the ledger has yet to take records that were stored at x.asOf, or has taken them only just.
func (l *Leadership) unexamined(x *halves) (some bool) {
	l.View(func(state *ledger.Ledger) { some = x.next < min(x.stored, state.Next()+state.Unadmitted()) })
	return some
}

// loadHalves lists the records that wait in the ledger.
func (l *Leadership) loadHalves() (*halves, error) {
	if err := l.propose(&proposal{}); err != nil { // all earlier commands are applied now
		return nil, err
	}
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

// examine reads the next records, and logs what their decisions say.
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
		if errors.Is(err, rpc.ErrNoMessage) { // it was purged
			continue
		}
		if err != nil {
			l.s.Log.Error("A half message cannot be read", "queue", l.queue, "offset", h.offset, "err", err)
			return err
		}
		id, decision, _ := m.message.Half() // gateways refuse what is malformed, but Kafka clients pass none
		if decision == "" {
			x.add(h, id, l.firstCheck(h, &m, c))
			continue
		}
		if decision == message.Commit {
			committed += int64(len(x.byID[id]))
		} else {
			rolledBack += int64(len(x.byID[id]))
		}
		commands = append(commands, x.decide(h, id, decision)...)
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

// decide returns the commands that carry out the decision in the record h.
func (x *halves) decide(h *half, id, decision string) (commands []ledger.Command) {
	for _, waiting := range x.byID[id] {
		hasten := waiting.command(ledger.EndDelay)
		hasten.Discard = decision == message.Rollback
		commands = append(commands, hasten)
		waiting.decided = true
		if waiting.heapIndex >= 0 { // otherwise a question about it is on its way
			heap.Remove(&x.schedule, waiting.heapIndex)
		}
	}
	delete(x.byID, id)
	done := h.command(ledger.EndDelay)
	done.Discard = true
	return append(commands, done)
}

// firstCheck returns when this leader asks about a half message for the first time.
func (l *Leadership) firstCheck(h *half, m *stored, c *options.HalfCheck) time.Time {
	if h.checks > 0 {
		return time.Now().Add(c.Interval) // the leader before may have asked a moment ago
	}
	now, _ := l.s.Clock()
	age := time.Duration(max(now-m.time, 0)) * time.Millisecond
	return time.Now().Add(c.After - age)
}

// add keeps a half message until its decision comes.
func (x *halves) add(h *half, id string, at time.Time) {
	h.id, h.at = id, at
	if id == "" {
		h.at = time.Time{}
	} else {
		x.byID[id] = append(x.byID[id], h)
	}
	heap.Push(&x.schedule, h)
}

// forget drops a half message that has left the ledger without a decision. The oldest of a transaction leaves first, so it is found at once.
func (x *halves) forget(h *half) {
	list := x.byID[h.id]
	if i := slices.Index(list, h); i >= 0 {
		list[i], list = list[0], list[1:]
	}
	if x.byID[h.id] = list; len(list) == 0 {
		delete(x.byID, h.id)
	}
}

// checkHeap is a heap of half messages, by the time of their next question.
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

// checksInFlight has the questions of a half queue that are on their way to the check queue. Their limits are those of dead letters.
type checksInFlight struct {
	count int   // only tendOnce uses it
	bytes int64 // the same

	mu      sync.Mutex // guards arrived
	arrived []*halfCheck
}

// halfCheck is one question on its way.
type halfCheck struct {
	l     *Leadership
	of    *checksInFlight
	about *half
	bytes int64
}

// Confirmed has the question counted. It also counts if the check queue is full or missing: the sender does not answer then.
func (q *halfCheck) Confirmed([]uint64, error) {
	q.of.mu.Lock()
	q.of.arrived = append(q.of.arrived, q)
	q.of.mu.Unlock()
	q.l.schedule(0)
}

// sendChecks asks about the half messages whose time has come by now. A half message dies when the time for the answer to its last question is over.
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
		l.View(func(state *ledger.Ledger) { waits, end = state.DelayedUntil(h.offset, Undecided+h.checks), state.End() })
		switch {
		case !waits: // it was purged or cancelled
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
	if message.MayDelay(m.Properties) {
		m = m.With(message.HeaderDeliverAt, 0) // the delay is for the target
	}
	m.Exchange, m.RoutingKey, m.Letter = "", c.Queue, false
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

// logChecks logs the questions that have reached the check queue, and plans the next ones.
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
