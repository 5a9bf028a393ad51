package queue

import (
	"errors"
	"time"

	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// deleteRetry is the pause after a queue that nobody uses could not be deleted.
const deleteRetry = time.Second

// reattachTime is how long a queue waits for its consumers after its log was recovered.
const reattachTime = 10 * time.Second

// use says that a client has asked for the queue: it does not expire soon (x-expires).
func (l *lead) use() { l.tending.used.Store(time.Now().UnixNano()) }

// going says that the queue is about to go with its last consumer. For clients it has gone already.
func (l *lead) going() (going bool) {
	if !l.autoDelete {
		return false
	}
	l.view(func(book *ledger.Ledger) { going = book.HadConsumer() && book.Consumers() == 0 })
	return going
}

// leaveUnused deletes the queue if it is one that goes with its last consumer, or when nobody has used it for long. The leader of the first
// partition decides.
func (l *lead) leaveUnused(limits *limits) {
	if l.key.Partition != 0 || !l.autoDelete && limits.expires < 0 {
		return
	}
	consumers, had, closed := 0, false, false
	l.view(func(book *ledger.Ledger) {
		consumers, had, closed = book.Consumers(), book.HadConsumer(), book.Closed()
	})
	if consumers > 0 {
		l.use()
		return
	}
	unused := time.Since(time.Unix(0, max(l.tending.used.Load(), l.began.UnixNano())))
	expires := time.Duration(limits.expires) * time.Millisecond
	if !l.autoDelete || !had {
		if limits.expires < 0 {
			return
		}
		if unused < expires {
			l.plan(expires - unused)
			return
		}
	}
	if wait := reattachTime - time.Since(time.Unix(0, l.recovered.Load())); wait > 0 {
		l.plan(wait) // a recovered log has ended all sessions, and the consumers come back
		return
	}
	if closed || l.tending.leaving.Swap(true) {
		return // somebody deletes it
	}
	l.s.wg.Go(func() {
		defer l.tending.leaving.Store(false)
		t := l.s.node.Image().TopicsByID[l.key.Topic]
		if t == nil {
			return
		}
		_, err := l.s.deleteTopic(l.s.ctx, t, true, false)
		if _, refused := errors.AsType[*refusal.Error](err); err != nil && !refused {
			l.s.log.Warn("A queue that nobody uses cannot be deleted", "queue", l.queue, "err", err)
		}
		if err != nil {
			l.plan(deleteRetry)
		}
	})
}
