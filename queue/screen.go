package queue

import (
	"context"
	"errors"
	"hash/fnv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/router"
)

// screening reads the new messages of a queue, and logs how its ledger has to take them (ledger.Admit). Consumers get nothing before that. Only
// queues with priorities, delayed messages, order by key, a filter or Kafka's transactions start it.
type screening struct {
	mu      sync.Mutex
	running bool
	step    chan struct{} // closed when the next Admit is applied, or has failed; nil: nobody waits for it
	needs   int64         // the last stable offset that the next step waits for; 0: it waits for no transaction

	heldBack atomic.Int64 // the messages below this offset may have waited for a transaction
}

const (
	// screenBytes bounds what is read for one Admit, so that the first messages of a long backlog come soon.
	screenBytes = 4 << 20
	// screenSize bounds the admissions of one step.
	screenSize = ledger.MaxRanges / 2
	// screenRetry is the pause after messages could not be read.
	screenRetry = time.Second
)

// screen has new messages read, unless that is being done.
func (l *lead) screen() {
	x := &l.screened
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.running && l.ctx.Err() == nil && l.s.serving.Load() {
		x.running = true
		l.s.wg.Go(l.screenAll)
	}
}

// screenAll reads and admits messages until the ledger takes no more.
func (l *lead) screenAll() {
	x := &l.screened
	for {
		from, err := l.screenSome()
		undecided := errors.Is(err, errUndecided)
		x.mu.Lock()
		if x.needs = 0; undecided {
			x.needs = from + 1
		}
		if x.step != nil {
			close(x.step)
			x.step = nil
		}
		var unread int64
		l.view(func(book *ledger.Ledger) { unread = book.Unadmitted() })
		if unread == 0 || !l.leads() {
			x.running = false // a message that comes from here on finds it so
			x.mu.Unlock()
			return
		}
		x.mu.Unlock()
		if undecided {
			l.awaitStable(from + 1)
			l.view(func(book *ledger.Ledger) { x.heldBack.Store(book.End()) })
		} else if err != nil && l.s.sleep(screenRetry) != nil {
			return
		}
	}
}

// screenSome reads and admits the next messages. It returns the offset at which it began.
func (l *lead) screenSome() (next int64, err error) {
	limits := l.limits()
	if limits == nil {
		return 0, errNotLeader // the queue is being deleted
	}
	var end int64
	l.view(func(book *ledger.Ledger) { next, end = book.Next(), book.End() })
	var x admitting
	err = l.admit(&x, limits, next, end)
	if len(x.commands) == 0 {
		return next, err
	}
	return next, l.propose(&proposal{commands: x.commands})
}

// admitting gathers the commands of one step.
type admitting struct {
	commands []ledger.Command
	size     int // admissions and other commands
}

// add has n records admitted alike, from an offset on. It is the offset behind those that were added before.
func (x *admitting) add(offset, n int64, a ledger.Admission) {
	if len(x.commands) == 0 || x.commands[len(x.commands)-1].Kind != ledger.Admit {
		x.commands = append(x.commands, ledger.Command{Kind: ledger.Admit, First: offset})
	}
	c := &x.commands[len(x.commands)-1]
	if last := len(c.Admitted) - 1; last >= 0 {
		a.N = c.Admitted[last].N
		if a == c.Admitted[last] {
			c.Admitted[last].N += uint32(n)
			return
		}
	}
	a.N = uint32(n)
	c.Admitted = append(c.Admitted, a)
	x.size++
}

// admit says in x how the ledger has to take the messages from offset next on.
func (l *lead) admit(x *admitting, limits *limits, next, end int64) error {
	absent := ledger.Admission{Discard: true}
	match := router.Matcher(limits.filter)
	for read := 0; next < end && x.size < screenSize && read < screenBytes && l.ctx.Err() == nil; {
		b, err := l.messages.batch(l, next, end)
		if errors.Is(err, errNoMessage) {
			x.add(next, 1, absent)
			next++
			continue
		}
		if err != nil {
			l.s.log.Error("New messages cannot be read", "queue", l.queue, "offset", next, "err", err)
			return err
		}
		withdrawn, err := l.withdrawn(b.data)
		if err != nil {
			return err
		}
		if withdrawn {
			x.add(next, b.next-next, absent)
			next, read = b.next, read+len(b.data)
			continue
		}
		for i := range b.stored {
			m := &b.stored[i]
			if m.offset < next {
				continue
			}
			if m.offset > next {
				x.add(next, m.offset-next, absent)
			}
			switch {
			case m.origin != nil && l.replaces(m, end):
				x.commands = append(x.commands, ledger.Command{Kind: ledger.Relocate, First: m.origin.offset, Until: m.origin.due, Copy: m.offset})
				x.size++
			case m.origin != nil:
				x.add(m.offset, 1, absent)
			case match == nil || match.Match(&m.message):
				x.add(m.offset, 1, limits.admission(m, l.s.node.Image()))
			default:
				x.add(m.offset, 1, absent)
				l.s.filtered.Add(1)
			}
			next = m.offset + 1
			read += len(m.message.Body) + len(m.message.Properties)
			if x.size >= screenSize || (match != nil && l.ctx.Err() != nil) {
				return nil //nolint:nilerr // one batch may have more records than a command takes, and the caller notices the end of the leadership
			}
		}
		if next < b.next {
			x.add(next, b.next-next, absent)
			next = b.next
		}
	}
	return nil
}

// admission says how the ledger has to take one message.
func (l *limits) admission(m *stored, img *meta.Image) (a ledger.Admission) {
	if l.checking != nil {
		return ledger.Admission{Due: undecided}
	}
	if l.maxPriority > 0 {
		a.Priority = uint8(min(int64(m.message.Priority()), l.maxPriority))
	} else if l.twoPriorities(img) && m.message.Priority() > normalPriority {
		a.Priority = 1
	}
	a.Due = l.due(m)
	if l.ledger[ledger.OrderByKey] != 0 && len(m.key) > 0 {
		a.Key = keyNumber(m.key)
	}
	return a
}

// normalPriority is the highest priority that a quorum queue without x-max-priority treats as normal, as in RabbitMQ 4.2.
const normalPriority = 4

// twoPriorities reports whether the queue delivers messages above normalPriority first. It is screened from the first such message on.
// Below TrustLevel it does not, because the next leader may be an older broker that ignores these priorities.
func (l *limits) twoPriorities(img *meta.Image) bool {
	return l != nil && l.quorum && l.maxPriority < 0 && l.forwarding == nil && img.Feature(meta.FeatureBalsa) >= meta.TrustLevel
}

// keyNumber is the same for a key for ever: ledgers keep it.
func keyNumber(key []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(key)
	return max(h.Sum64(), 1)
}

// due is the time before which a message must not be delivered; 0: there is none.
func (l *limits) due(m *stored) int64 { return max(m.message.StoredDelay(m.time, l.delayed), 0) }

// fullOfDelayed says that the queue refuses further delayed messages.
func (l *lead) fullOfDelayed(limits *limits) (full bool) {
	l.view(func(book *ledger.Ledger) { full = book.Delayed() >= limits.maxDelayed })
	return full
}

// beginScreening has the ledger wait for the leader before it assigns new messages, and says whether it does. A queue stores its first delayed
// message after that, and its first record of a transaction.
func (l *lead) beginScreening() bool {
	limits := l.limits()
	if limits == nil {
		return false
	}
	screened := false
	l.view(func(book *ledger.Ledger) { screened = book.Setting(ledger.NeedsAdmission) != 0 })
	if screened {
		return true
	}
	l.tending.setting.Lock()
	defer l.tending.setting.Unlock()
	return l.propose(&proposal{commands: []ledger.Command{
		{Kind: ledger.Set, Setting: ledger.NeedsAdmission, Value: 1},
		{Kind: ledger.Set, Setting: ledger.MaxLength, Value: -1}, // see shorten
		{Kind: ledger.Set, Setting: ledger.PendingLimit, Value: limits.returnedLimit()},
		{Kind: ledger.Set, Setting: ledger.Forward, Value: limits.ledger[ledger.Forward]}, // a new queue may not have its settings yet
	}}) == nil
}

// awaitScreened waits until the ledger has taken the messages that are stored now, or takes no more: a client that asks for what it has published
// is to find it. It does not wait for an open transaction.
func (l *lead) awaitScreened(ctx context.Context) {
	x := &l.screened
	l.screen()
	for wanted := int64(-1); ; {
		x.mu.Lock()
		done := false
		l.view(func(book *ledger.Ledger) {
			if wanted < 0 {
				wanted = book.End()
			}
			done = book.Unadmitted() == 0 || book.Next() >= wanted
		})
		if done || !x.running || l.log.LastStableOffset() < x.needs {
			x.mu.Unlock()
			return
		}
		if x.step == nil {
			x.step = make(chan struct{})
		}
		step := x.step
		x.mu.Unlock()
		select {
		case <-step:
		case <-ctx.Done():
			return
		case <-l.ctx.Done():
			return
		}
	}
}
