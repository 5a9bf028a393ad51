package queue

import (
	"container/heap"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
)

// asking has the questions of a half queue that are on their way to the check queue. Their limits are those of dead letters.
type asking struct {
	count int   // only tendOnce uses it
	bytes int64 // the same

	mu      sync.Mutex // guards arrived
	arrived []*question
}

// question is one question on its way.
type question struct {
	l     *lead
	of    *asking
	about *half
	bytes int64
}

// Confirmed has the question counted. It also counts if the check queue is full or missing: the sender does not answer then.
func (q *question) Confirmed([]uint64, error) {
	q.of.mu.Lock()
	q.of.arrived = append(q.of.arrived, q)
	q.of.mu.Unlock()
	q.l.plan(0)
}

// ask asks about the half messages whose time has come by now. A half message dies when the time for the answer to its last question is over.
func (l *lead) ask(x *halves, c *checking, now time.Time) error {
	if err := l.countQuestions(x, c); err != nil {
		return err
	}
	var dead []ledger.Command
	for len(x.schedule) > 0 && x.asking.count < lettersInHand && x.asking.bytes < letterBytes {
		h := x.schedule[0]
		if h.at.After(now) || len(dead) == examineAtOnce {
			l.plan(time.Until(h.at))
			break
		}
		heap.Pop(&x.schedule)
		waits, end := false, int64(0)
		l.view(func(book *ledger.Ledger) { waits, end = book.DelayedUntil(h.offset, undecided+h.asked), book.End() })
		switch {
		case !waits: // it was purged or cancelled
			x.forget(h)
		case h.asked >= c.limit || h.id == "":
			dead = append(dead, h.command(ledger.DeadLetterDelayed))
			x.forget(h)
		default:
			if err := l.sendQuestion(&x.asking, c, h, end); err != nil {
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
	l.s.halves.unanswered.Add(int64(len(dead)))
	return nil
}

// sendQuestion publishes a copy of a half message to the check queue.
func (l *lead) sendQuestion(a *asking, c *checking, h *half, end int64) error {
	from, err := l.messages.read(l, h.offset, end)
	if err != nil {
		return err
	}
	m := from.message.With(message.HeaderHalfQuestion, h.asked+1)
	if message.MayDelay(m.Properties) {
		m = m.With(message.HeaderDeliverAt, 0) // the delay is for the target
	}
	m.Exchange, m.RoutingKey, m.Letter = "", c.queue, false
	q := &question{l: l, of: a, about: h, bytes: letterSize(m)}
	a.count++
	a.bytes += q.bytes
	to := l.s.toQueue(l.name().VHost, c.queue)
	if len(to) == 0 {
		q.Confirmed(nil, errNoTarget)
		return nil
	}
	to[0].Key, to[0].Keyed = string(from.key), from.key != nil
	l.s.send(to, m, q, 0)
	return nil
}

// countQuestions logs the questions that have reached the check queue, and plans the next ones.
func (l *lead) countQuestions(x *halves, c *checking) error {
	a := &x.asking
	a.mu.Lock()
	arrived := a.arrived
	a.arrived = nil
	a.mu.Unlock()
	l.s.halves.questions.Add(int64(len(arrived)))
	var commands []ledger.Command
	for _, q := range arrived {
		a.count--
		a.bytes -= q.bytes
		if h := q.about; !h.decided {
			count := h.command(ledger.Reschedule)
			h.asked++
			count.Due, h.at = undecided+h.asked, time.Now().Add(c.interval)
			commands = append(commands, count)
			heap.Push(&x.schedule, h)
		}
	}
	if len(commands) == 0 {
		return nil
	}
	return l.propose(&proposal{commands: commands})
}
