package queue

import (
	"cmp"
	"container/heap"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
)

// A half queue has two kinds of records: half messages, and decisions that commit or roll back those of one transaction. The ledger takes both
// as delayed records whose time never comes. The leader reads them in the order of the log. For a decision it logs EndDelay for the half messages
// before it, and only then removes the decision (rule Q19). So a new leader finds everything in the ledger that is still to be done.

const (
	// undecided is the time of a record in a half queue, in ms since 1970. The number of questions that were asked about it is added.
	undecided = 1 << 61
	// examineAtOnce bounds the records that are read for one proposal.
	examineAtOnce = 5000
)

// checking says when and where the sender of a half message is asked.
type checking struct {
	queue           string
	after, interval time.Duration
	limit           int64 // of questions
}

// halves is what the leader knows of the half messages in its ledger. Only tendOnce uses it.
type halves struct {
	next     int64   // the records from here on were never listed in unread
	unread   []*half // by offset
	byID     map[string][]*half
	schedule schedule
	asking   asking

	// The next questions are those that were due at the time asOf. They wait until the records that were stored then have been read.
	asOf   time.Time // zero: no questions wait
	stored int64
}

// half is one record that waits in the ledger.
type half struct {
	offset  int64
	id      string    // of the transaction; empty: the message names none, so it dies
	asked   int64     // questions that the ledger has counted
	at      time.Time // of the next question
	place   int       // in the schedule; -1: it is not there
	decided bool
}

func (h *half) command(kind ledger.Kind) ledger.Command {
	return ledger.Command{Kind: kind, First: h.offset, Until: undecided + h.asked}
}

// halfCounts counts what became of half messages in the queues that this broker leads.
type halfCounts struct{ committed, rolledBack, unanswered, questions atomic.Int64 }

// tendHalves carries out new decisions, and asks about half messages that have none.
func (l *lead) tendHalves(c *checking) {
	t := &l.tending
	var err error
	if t.halves == nil {
		t.halves, err = l.loadHalves()
	}
	if err == nil {
		if x := t.halves; x.asOf.IsZero() {
			x.asOf = time.Now()
			l.view(func(book *ledger.Ledger) { x.stored = book.End() })
		}
		l.awaitScreened(l.ctx)
		err = l.examine(t.halves, c)
	}
	switch {
	case err != nil:
	case len(t.halves.unread) > 0:
		l.plan(0)
	case l.unexamined(t.halves): // an open transaction holds them back. The queue is tended when the ledger takes them
	default: // every decision that was stored at asOf is carried out (rule Q20)
		err = l.ask(t.halves, c, t.halves.asOf)
		t.halves.asOf = time.Time{}
	}
	if err != nil {
		t.halves = nil // a command may have been logged or not: the ledger knows
		l.plan(screenRetry)
	}
}

// unexamined says that the ledger has yet to take records that were stored at x.asOf, or has taken them only just.
func (l *lead) unexamined(x *halves) (some bool) {
	l.view(func(book *ledger.Ledger) { some = x.next < min(x.stored, book.Next()+book.Unadmitted()) })
	return some
}

// loadHalves lists the records that wait in the ledger.
func (l *lead) loadHalves() (*halves, error) {
	if err := l.propose(&proposal{}); err != nil { // all earlier commands are applied now
		return nil, err
	}
	x := &halves{byID: map[string][]*half{}}
	l.view(func(book *ledger.Ledger) {
		x.next = book.Next()
		book.EachDelayed(func(offset, due int64) bool {
			x.unread = append(x.unread, &half{offset: offset, asked: due - undecided})
			return true
		})
	})
	slices.SortFunc(x.unread, func(a, b *half) int { return cmp.Compare(a.offset, b.offset) })
	return x, nil
}

// examine reads the next records, and logs what their decisions say.
func (l *lead) examine(x *halves, c *checking) error {
	var end int64
	l.view(func(book *ledger.Ledger) {
		for end = book.End(); x.next < book.Next(); x.next++ {
			if book.DelayedUntil(x.next, undecided) {
				x.unread = append(x.unread, &half{offset: x.next})
			}
		}
	})
	l.tending.examined.Store(x.next)
	var commands []ledger.Command
	var committed, rolledBack int64
	n := min(len(x.unread), examineAtOnce)
	for _, h := range x.unread[:n] {
		m, err := l.messages.read(l, h.offset, end)
		if errors.Is(err, errNoMessage) { // it was purged
			continue
		}
		if err != nil {
			l.s.log.Error("A half message cannot be read", "queue", l.queue, "offset", h.offset, "err", err)
			return err
		}
		id, decision, _ := m.message.Half() // gateways refuse what is malformed, but Kafka clients pass none
		if decision == "" {
			x.wait(h, id, l.firstQuestion(h, &m, c))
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
	l.s.halves.committed.Add(committed)
	l.s.halves.rolledBack.Add(rolledBack)
	return nil
}

// decide returns the commands that carry out the decision in the record h.
func (x *halves) decide(h *half, id, decision string) (commands []ledger.Command) {
	for _, waiting := range x.byID[id] {
		hasten := waiting.command(ledger.EndDelay)
		hasten.Discard = decision == message.Rollback
		commands = append(commands, hasten)
		waiting.decided = true
		if waiting.place >= 0 { // otherwise a question about it is on its way
			heap.Remove(&x.schedule, waiting.place)
		}
	}
	delete(x.byID, id)
	done := h.command(ledger.EndDelay)
	done.Discard = true
	return append(commands, done)
}

// firstQuestion returns when this leader asks about a half message for the first time.
func (l *lead) firstQuestion(h *half, m *stored, c *checking) time.Time {
	if h.asked > 0 {
		return time.Now().Add(c.interval) // the leader before may have asked a moment ago
	}
	now, _ := l.s.clock()
	age := time.Duration(max(now-m.time, 0)) * time.Millisecond
	return time.Now().Add(c.after - age)
}

// wait keeps a half message until its decision comes.
func (x *halves) wait(h *half, id string, at time.Time) {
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

// schedule is a heap of half messages, by the time of their next question.
type schedule []*half

func (s schedule) Len() int           { return len(s) }
func (s schedule) Less(i, j int) bool { return s[i].at.Before(s[j].at) }

func (s schedule) Swap(i, j int) {
	s[i], s[j] = s[j], s[i]
	s[i].place, s[j].place = i, j
}

func (s *schedule) Push(x any) {
	h := x.(*half)
	h.place, *s = len(*s), append(*s, h)
}

func (s *schedule) Pop() any {
	last := len(*s) - 1
	h := (*s)[last]
	(*s)[last], *s = nil, (*s)[:last]
	h.place = -1
	return h
}
