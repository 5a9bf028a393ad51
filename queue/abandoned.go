package queue

import (
	"time"

	"github.com/balsa-broker/balsa/queue/ledger"
)

const (
	// deletionLimit is how long the deletion of a closed queue is tried before the queue opens again.
	deletionLimit = 10 * time.Second
	// closedLimit is when the leader opens a closed queue: the broker that wanted to delete it must have failed.
	closedLimit = 3 * deletionLimit
	// endedLimit is the same if the process of that broker has ended. Its last request may still be on the way.
	endedLimit = 2 * time.Second
)

// openAbandoned opens the queue again if it still exists, and the broker that wanted to delete it has ended or takes too long.
func (l *lead) openAbandoned() {
	closed, closer := false, int64(0)
	l.view(func(book *ledger.Ledger) { closed, closer = book.Closed(), book.ClosedBy() })
	if !closed {
		l.tending.closed.Store(0)
		return
	}
	l.tending.closed.CompareAndSwap(0, time.Now().UnixNano())
	limit := time.Duration(l.s.closedLimit.Load())
	if l.s.hasEnded(closer) {
		limit = min(limit, endedLimit)
	}
	if rest := limit - time.Since(time.Unix(0, l.tending.closed.Load())); rest > 0 {
		l.plan(rest)
		return
	}
	if l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Set, Setting: ledger.Closed}}}) == nil {
		l.s.log.Warn("A queue that was to be deleted takes consumers again: its deletion was not finished", "queue", l.queue)
	}
}

// hasEnded says whether a process that processOf has named is certainly none of those that run.
func (s *Service) hasEnded(process int64) bool {
	if process == 0 {
		return false
	}
	for id := range s.node.Image().Brokers {
		if s.node.Ended(id) {
			continue
		}
		if p := s.processOf(id); p == 0 || p == process {
			return false
		}
	}
	return true
}
