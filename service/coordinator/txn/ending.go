package txn

import (
	"context"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// A prepared transaction is complete once all its markers are written. The record that says so would cost a producer
// that is waiting with its next transaction one more commit. The id's next decision therefore logs that record together
// with its own, and only without such a decision is it logged alone.

// ending is a prepared transaction that is not complete yet.
type ending struct {
	lead   *Lead
	txn    *Txn
	left   int           // markers not yet written; guarded by markerSender.mu
	marked chan struct{} // closed when all markers are written

	// request is closed when the last request that has waited for the markers ends. Guarded by Lead.mu.
	request <-chan struct{}
}

// end starts writing the markers of a prepared transaction and completing it. It does not wait.
func (l *Lead) end(t *Txn) {
	e := &ending{lead: l, txn: t, left: len(t.Partitions), marked: make(chan struct{})}
	l.mu.Lock()
	l.endings[t.ID] = e
	l.mu.Unlock()
	l.c.sender.add(e)
}

// awaitMarkers waits until the markers of the id's prepared transaction are written or ctx ends. The caller should then
// decide again, because the transaction is not completed in the background before ctx ends.
func (l *Lead) awaitMarkers(ctx context.Context, id string) {
	l.mu.Lock()
	e := l.endings[id]
	if e != nil {
		e.request = ctx.Done()
	}
	l.mu.Unlock()
	if e == nil {
		return
	}

	select {
	case <-e.marked:
	case <-ctx.Done():
	case <-l.Context().Done():
	}
}

// completion returns the state that follows t, if t is a prepared transaction whose markers are all written. Otherwise
// it returns nil. The caller holds the id's lock, under which every prepared transaction gets its own ending.
func (l *Lead) completion(t *Txn) *Txn {
	if t == nil || !t.preparing() {
		return nil
	}
	l.mu.Lock()
	e := l.endings[t.ID]
	l.mu.Unlock()
	if e == nil {
		return nil
	}

	select {
	case <-e.marked:
		return t.complete(l.c.now().UnixMilli())
	default:
		return nil
	}
}

// log appends states atomically, and skips those that are nil.
func (l *Lead) log(states ...*Txn) error {
	var records []coordinator.Record
	for _, t := range states {
		if t != nil {
			records = append(records, coordinator.Record{Key: encodeKey(t.ID), Value: t.encode()})
		}
	}
	if len(records) == 0 {
		return nil
	}
	return l.Append(records...)
}

// complete logs that a transaction whose markers are written is complete, unless a request does so first.
func (e *ending) complete() {
	l, id := e.lead, e.txn.ID
	ctx, cancel := context.WithCancel(l.Context())
	defer cancel()
	defer context.AfterFunc(l.c.ctx, cancel)() // otherwise a log that cannot commit would block shutdown

	// A request that is waiting goes first.
	l.mu.Lock()
	request := e.request
	l.mu.Unlock()
	if request != nil {
		select {
		case <-request:
		case <-ctx.Done():
		}
	}

	for ctx.Err() == nil {
		err := l.Decide(ctx, id, func() error { return l.log(l.completion(l.get(id))) })
		if err == nil {
			l.ended(e)
			return
		}
		l.c.log.Debug("Completing a transaction", "transactional_id", id, "err", err)
		_ = retry.Sleep(ctx, markerPause)
	}
}

// ended forgets and counts a transaction that is complete.
func (l *Lead) ended(e *ending) {
	l.mu.Lock()
	if l.endings[e.txn.ID] == e {
		delete(l.endings, e.txn.ID)
	}
	l.mu.Unlock()

	if e.txn.Committed() {
		l.c.commits.Add(1)
	} else {
		l.c.aborts.Add(1)
	}
}
