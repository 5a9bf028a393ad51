package leader

import (
	"context"
	"errors"
	"hash/fnv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// admitter performs admission: it reads the new messages of a queue, and logs their priorities, delays and keys in
// ledger.Admit commands. The ledger delivers a message only after it is admitted. Only queues with priorities, delayed
// messages, ordering by key, a filter, deduplication or Kafka transactions need admission. The mutex guards x.running,
// x.step and x.needs.
type admitter struct {
	mu      sync.Mutex
	running bool
	step    chan struct{} // closed when the current step ends; nil if there is no waiter
	needs   int64         // the last stable offset that the next step waits for, or 0

	heldBack atomic.Int64 // messages below this offset may have been held back by an open transaction
}

const (
	// admitBytes bounds the bytes read in one step, so that the first messages of a long backlog are delivered soon.
	admitBytes = 4 << 20
	// admitSize bounds the admissions (ledger.Admission values) that one step logs.
	admitSize = ledger.MaxRanges / 2
	// readRetry is the pause after messages could not be read.
	readRetry = time.Second
)

// startAdmitting starts admitAll unless it is running.
func (l *Leadership) startAdmitting() {
	x := &l.admitter
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.running && l.ctx.Err() == nil && l.s.Serving() {
		x.running = true
		l.s.Go(l.admitAll)
	}
}

// admitIfNeeded starts admitAll if messages await admission. In any other case admitAll could log a needless command,
// which would wake a sleeping queue.
func (l *Leadership) admitIfNeeded() {
	var unread int64
	l.View(func(state *ledger.Ledger) { unread = state.Unadmitted() })
	if unread > 0 {
		l.startAdmitting()
	}
}

// errNoRoom means that the next message must stay in the log, because a broker has no memory for a larger ledger.
var errNoRoom = errors.New("queue: the ledger cannot grow")

// admitAll admits messages until none is left, or the ledger has reached its pending limit or cannot grow.
func (l *Leadership) admitAll() {
	x := &l.admitter
	for {
		from, err := l.admitStep()
		undecided := errors.Is(err, errOpenTransaction)
		x.mu.Lock()
		if x.needs = 0; undecided {
			x.needs = from + 1
		}
		if x.step != nil {
			close(x.step)
			x.step = nil
		}
		var unread int64
		l.View(func(state *ledger.Ledger) { unread = state.Unadmitted() })
		noRoom, behind := errors.Is(err, errNoRoom), errors.Is(err, errAncestor)
		if unread == 0 || noRoom || behind || !l.Active() {
			x.running = false // the next change of the ledger starts admitAll again
			x.mu.Unlock()
			if noRoom {
				l.schedule(readRetry) // other queues can make room too
			} else if behind {
				l.schedule(clockRetry)
			}
			return
		}
		x.mu.Unlock()
		if undecided {
			l.awaitStable(from + 1)
			l.View(func(state *ledger.Ledger) { x.heldBack.Store(state.End()) })
		} else if err != nil && l.s.Sleep(readRetry) != nil {
			return
		}
	}
}

// admitStep reads and admits the next messages. It returns the offset at which it began.
func (l *Leadership) admitStep() (next int64, err error) {
	// A standby may have been promoted before it has logged its settings, or with options that are meant for a standby.
	limits := l.syncSettings()
	if limits == nil {
		return 0, rpc.ErrNotLeader // the queue is being deleted
	}
	var end int64
	l.View(func(state *ledger.Ledger) { next, end = state.Next(), state.End() })
	end, ancestors, err := l.awaitAncestors(limits, next, end)
	if err != nil {
		return next, err
	}

	var x admitCommands
	err = l.admit(&x, limits, next, end)
	if len(x.commands) == 0 {
		return next, err
	}
	if len(ancestors) > 0 {
		if err := l.consultAncestors(&x, ancestors); err != nil {
			return next, err
		}
	}

	if err := l.propose(&proposal{commands: x.commands}); err != nil {
		return next, err
	}
	l.countDropped(drops.Filtered, x.filtered)
	l.countDropped(drops.Duplicate, x.duplicates)
	return next, nil
}

// admitCommands collects the commands of one step.
type admitCommands struct {
	commands   []ledger.Command
	size       int   // the number of admissions and Relocate commands
	filtered   int64 // the messages that the commands discard for the queue's filter
	duplicates int64 // those that they discard because an older partition has had their IDs
}

// add applies the admission a to n records, starting at the given offset. That offset must directly follow the records
// that were added before.
func (x *admitCommands) add(offset, n int64, a ledger.Admission) {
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

// admit reads the messages from the offset `next` on, and adds the commands that admit them to x.
func (l *Leadership) admit(x *admitCommands, limits *options.Queue, next, end int64) error {
	absent := ledger.Admission{Discard: true}
	match := router.Matcher(limits.Filter)
	room := l.admissionRoom()
	for read := 0; next < end && x.size < admitSize && read < admitBytes && l.ctx.Err() == nil; {
		b, err := l.messages.batch(l, next, end)
		if errors.Is(err, rpc.ErrNoMessage) {
			x.add(next, 1, absent)
			next++
			continue
		}
		if err != nil {
			l.s.Log.Error("New messages cannot be read", "queue", l.queue, "offset", next, "err", err)
			return err
		}
		withdrawn, err := l.aborted(b.data)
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
				x.commands = append(x.commands,
					ledger.Command{Kind: ledger.Relocate, First: m.origin.offset, Until: m.origin.due, Copy: m.offset})
				x.size++
			case m.origin != nil && !l.orphaned(m):
				x.add(m.offset, 1, absent)
			case match == nil || match.Match(&m.message):
				a := m.admission(limits, l.s.Node.Image())
				if !room.take(a) {
					return errNoRoom // admitStep drops this error if the step has commands
				}
				x.add(m.offset, 1, a)
			default:
				x.add(m.offset, 1, absent)
				x.filtered++
			}
			next = m.offset + 1
			read += m.message.Size()
			if x.size >= admitSize || (match != nil && l.ctx.Err() != nil) {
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

// admission returns the priority, the due time and the key with which a message is admitted.
func (m *stored) admission(l *options.Queue, img *meta.Image) (a ledger.Admission) {
	if l.HalfCheck != nil {
		return ledger.Admission{Due: Undecided}
	}
	if l.MaxPriority > 0 {
		a.Priority = uint8(min(int64(m.message.Priority()), l.MaxPriority))
	} else if l.TwoPriorities() && m.message.Priority() > options.NormalPriority {
		a.Priority = 1
	}
	a.Due = m.due(l)
	if l.Ledger[ledger.OrderByKey] != 0 && len(m.key) > 0 {
		a.Key = keyNumber(m.key)
	}
	a.ID = m.id(l)
	if a.ID != (ledger.ID{}) {
		a.At = m.time
	}
	return a
}

// keyNumber hashes a record key. Ledgers store the result, so the function must never change.
func keyNumber(key []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(key)
	return max(h.Sum64(), 1)
}

// due returns the earliest delivery time of a message, or 0 if it is not delayed.
func (m *stored) due(l *options.Queue) int64 { return max(m.message.QueueDelay(m.time, l.Delayed), 0) }

// fullOfDelayed reports whether the queue has reached x-max-delayed.
func (l *Leadership) fullOfDelayed(limits *options.Queue) (full bool) {
	l.View(func(state *ledger.Ledger) { full = state.Delayed() >= limits.MaxDelayed })
	return full
}

// RequireAdmission makes the ledger wait for admission before it assigns new messages, and reports whether that
// succeeded. It must be called before the queue stores its first delayed message or transactional record.
func (l *Leadership) RequireAdmission() bool {
	limits := l.limits()
	if limits == nil {
		return false
	}
	needsAdmission := false
	l.View(func(state *ledger.Ledger) { needsAdmission = state.Setting(ledger.NeedsAdmission) != 0 })
	if needsAdmission {
		return true
	}
	l.maintenance.settingsMu.Lock()
	defer l.maintenance.settingsMu.Unlock()
	return l.propose(&proposal{commands: []ledger.Command{
		{Kind: ledger.Set, Setting: ledger.NeedsAdmission, Value: 1},
		{Kind: ledger.Set, Setting: ledger.MaxLength, Value: -1}, // the leader enforces the limit instead; see enforceMaxLength
		{Kind: ledger.Set, Setting: ledger.PendingLimit, Value: limits.PendingLimit()},
		// A new queue may not have its settings yet.
		{Kind: ledger.Set, Setting: ledger.Forward, Value: limits.Ledger[ledger.Forward]},
	}}) == nil
}

// AwaitAdmitted waits until the messages stored so far are admitted, so that a client can read what it has just
// published. It returns early if the ledger has reached its pending limit or cannot grow, or if a
// transaction is open.
func (l *Leadership) AwaitAdmitted(ctx context.Context) {
	x := &l.admitter
	l.admitIfNeeded()
	for wanted := int64(-1); ; {
		x.mu.Lock()
		done := false
		l.View(func(state *ledger.Ledger) {
			if wanted < 0 {
				wanted = state.End()
			}
			done = state.Unadmitted() == 0 || state.Next() >= wanted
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

// A ledger knows nothing of Kafka transactions, so a queue requires admission before it stores its first transactional
// record. The leader admits such a record when its transaction commits, and discards it when the transaction aborts
// (rule Q21). Later messages wait, as they do for a read_committed Kafka consumer.

// errOpenTransaction means that the next message is at or beyond the last stable offset, so its transaction may not be
// decided yet.
var errOpenTransaction = errors.New("queue: a transaction is open")

// ExpectAdmission prepares a partition of a queue for a client's batch with transactional or delayed records. It
// returns false if this broker does not lead the partition.
func (s *Leaders) ExpectAdmission(key meta.PartitionKey) bool {
	l := s.LeadershipOf(key)
	return l != nil && l.RequireAdmission()
}

// aborted reports whether a batch belongs to an aborted transaction. It returns errOpenTransaction while the outcome is
// not known.
func (l *Leadership) aborted(b record.Batch) (bool, error) {
	if b.Transactional() && !b.Control() && b.NextOffset() > l.log.LastStableOffset() {
		return false, errOpenTransaction
	}
	return l.log.Aborted(b)
}

// awaitStable waits until the last stable offset has reached the given offset, or this broker is no longer the leader.
func (l *Leadership) awaitStable(offset int64) {
	for {
		changed := l.log.Changed()
		if l.log.LastStableOffset() >= offset || !l.Active() {
			return
		}
		select {
		case <-changed:
		case <-l.ctx.Done():
		}
	}
}

// abortedAt is aborted for the batch with an offset. It returns true if the log has no such batch.
func (l *Leadership) abortedAt(offset, end int64) (bool, error) {
	b, err := l.messages.batch(l, offset, end)
	if errors.Is(err, rpc.ErrNoMessage) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return l.aborted(b.data)
}
