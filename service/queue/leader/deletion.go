package leader

import (
	"errors"
	"time"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

const (
	// A queue is closed to new consumers while it is being deleted. If it is still closed after closedTimeout, the
	// deletion must have failed, and the leader reopens the queue.
	closedTimeout = 3 * topology.DeletionTimeout
	// endedTimeout applies instead of closedTimeout if the process that was deleting the queue has ended. The leader
	// still waits briefly, because the last request of that process may be in flight.
	endedTimeout = 2 * time.Second
)

// deleteRetry is the pause after a failed attempt to delete an unused queue.
const deleteRetry = time.Second

// movedRecheck is the least time between two checks whether a move still keeps a queue from expiring.
const movedRecheck = time.Minute

// reattachTime is how long a queue waits for its consumers to attach again after its log was recovered. Until then, the
// queue is not deleted for being unused.
const reattachTime = 10 * time.Second

// markUsed restarts the timer of x-expires.
func (l *Leadership) markUsed() { l.maintenance.used.Store(int64(time.Since(l.began))) }

// autoDeleting reports whether an auto-delete queue has lost its last consumer. Clients must then treat it as deleted.
func (l *Leadership) autoDeleting() (autoDeleting bool) {
	if !l.autoDelete || l.onHold() {
		return false
	}
	l.View(func(state *ledger.Ledger) { autoDeleting = state.HadConsumer() && state.Consumers() == 0 })
	return autoDeleting
}

// deleteIfUnused deletes an auto-delete queue that has lost its last consumer, and a queue that was unused for
// x-expires. Only the leader of partition 0 does this.
func (l *Leadership) deleteIfUnused(limits *options.Queue) {
	if l.key.Partition != 0 || limits.OnHold || (!l.autoDelete && limits.Expires < 0) {
		return
	}
	consumers, had, closed := 0, false, false
	l.View(func(state *ledger.Ledger) {
		consumers, had, closed = state.Consumers(), state.HadConsumer(), state.Closed()
	})
	if consumers > 0 {
		l.markUsed()
		return
	}
	unused := min(time.Since(l.began)-time.Duration(l.maintenance.used.Load()), time.Since(l.watchingSince()))
	expires := time.Duration(limits.Expires) * time.Millisecond
	if !l.autoDelete || !had {
		if limits.Expires < 0 {
			return
		}
		if unused < expires {
			l.schedule(expires - unused)
			return
		}
		if l.s.Node.Image().Parameters.IsMoved(l.name()) { // its consumers may still be at the source
			l.markUsed()
			l.schedule(max(expires, movedRecheck))
			return
		}
	}
	if wait := reattachTime - time.Since(time.Unix(0, l.recovered.Load())); wait > 0 {
		l.schedule(wait) // a recovery has ended all sessions, and the consumers need time to reattach
		return
	}
	if closed || l.maintenance.deleting.Swap(true) {
		return // a deletion is already in progress
	}
	l.s.Go(func() {
		defer l.maintenance.deleting.Store(false)
		t := l.s.Node.Image().TopicByID(l.key.Topic)
		if t == nil {
			return
		}
		messages, err := l.s.topology.DeleteTopic(l.s.Ctx, t, true, false)
		if err == nil && messages > 0 && (!l.autoDelete || !had) {
			l.s.Log.Warn("An unused queue has expired with messages",
				"queue", l.queue, "messages", messages, "expires", expires)
		}
		if _, refused := errors.AsType[*refusal.Error](err); err != nil && !refused {
			l.s.Log.Warn("An unused queue cannot be deleted", "queue", l.queue, "err", err)
		}
		if err != nil {
			l.schedule(deleteRetry)
		}
	})
}

// reopenAbandoned reopens a closed queue if the process that was deleting it has ended or is taking too long.
func (l *Leadership) reopenAbandoned() {
	closed, closer := false, int64(0)
	l.View(func(state *ledger.Ledger) { closed, closer = state.Closed(), state.ClosedBy() })
	if !closed {
		l.maintenance.closed.Store(0)
		return
	}
	l.maintenance.closed.CompareAndSwap(0, time.Now().UnixNano())
	limit := l.s.closedTimeout
	if l.s.hasEnded(closer) {
		limit = min(limit, endedTimeout)
	}
	if rest := limit - time.Since(time.Unix(0, l.maintenance.closed.Load())); rest > 0 {
		l.schedule(rest)
		return
	}
	if l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Set, Setting: ledger.Closed}}}) == nil {
		l.s.Log.Warn("Reopened a queue whose deletion was not finished", "queue", l.queue)
	}
}
