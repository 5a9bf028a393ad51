package share

import (
	"context"
	"time"
)

// Grant is the coordinator's word that a group reads a partition. The leader's ledger follows it.
type Grant struct {
	// ID is new whenever the group's state in the partition is to begin anew. 0: the group does not read the partition.
	ID uint64
	// Start is where the group begins: an offset, BySetting or Earliest.
	Start int64
}

// Values of Grant.Start.
const (
	BySetting = -1 // as share.auto.offset.reset says at the first fetch
	Earliest  = -2
)

const (
	// maxGroups bounds the ledgers of a partition.
	maxGroups = 1000
	// askTimeout bounds a question to the coordinator.
	askTimeout = 3 * time.Second
)

// check makes a group's ledger follow the coordinator, unless that was asked after the tick since. A fetch fixes where the group begins if
// nothing else has. The book that check returns may have no ledger.
func (l *lead) check(ctx context.Context, group string, since uint64, fetch bool) (*book, error) {
	b := l.enter(group)
	defer l.leave(b)
	b.asking.Lock()
	defer b.asking.Unlock()
	b.mu.Lock()
	known := b.checked > since && b.ledger != nil
	b.mu.Unlock()
	if known {
		return b, nil
	}
	asked := l.s.tick()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	grant, err := l.s.askGrant(ctx, group, l.m.key)
	if err != nil {
		return nil, err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.checked = asked
	if b.ledger != nil && b.ledger.id != grant.ID {
		b.ledger = nil
		l.submit(func(c *commit) { c.frame, b.id = appendItem(c.frame, itemDrop, b.id), 0 })
		b.wake()
	}
	if b.ledger != nil || grant.ID == 0 || (grant.Start < 0 && !fetch) {
		return b, nil
	}
	return b, b.begin(ctx, grant)
}

// enter returns the book of a group, which stays the group's until leave.
func (l *lead) enter(group string) *book {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.books[group]
	if b == nil {
		b = &book{l: l, group: group, sessions: map[*Session]bool{}}
		l.books[group] = b
	}
	b.checkers++
	return b
}

func (l *lead) leave(b *book) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b.checkers--
	if b.checkers == 0 && b.id == 0 {
		delete(l.books, b.group)
	}
}

// begin makes the ledger.
func (b *book) begin(ctx context.Context, grant Grant) error {
	l := b.l
	l.mu.Lock()
	groups := len(l.books)
	l.mu.Unlock()
	if groups > maxGroups {
		return ErrTooManyGroups
	}
	start, err := b.firstOffset(ctx, grant)
	if err != nil {
		return err
	}
	b.ledger = &ledger{id: grant.ID, group: b.group, next: min(start, maxOffset)}
	l.submit(func(c *commit) { c.frame, b.id = appendWhole(c.frame, b.ledger), grant.ID })
	return nil
}

func (b *book) firstOffset(ctx context.Context, grant Grant) (int64, error) {
	set := b.l.s.settings(b.group)
	switch {
	case grant.Start >= 0:
		return grant.Start, nil
	case grant.Start == Earliest || set.ResetEarliest:
		return b.l.log.LogStart(), nil
	case !set.ResetByAge:
		return b.end(set), nil
	}
	offset, _, _, err := b.l.log.OffsetForTime(ctx, max(time.Now().Add(-set.ResetAge).UnixMilli(), 0))
	if err == nil && offset < 0 {
		err = ErrNothingRecent
	}
	return offset, err
}

// Standing is how a group stands in a partition.
type Standing struct {
	Start int64 // the lowest offset that is not settled; -1: the group has not begun
	Lag   int64 // records that are not settled; -1 likewise
	Epoch int32 // the leader's
	Err   error
}

// standing follows the coordinator first. A majority confirms the answer (safety rule 16).
func (l *lead) standing(ctx context.Context, group string) Standing {
	st := Standing{Epoch: l.epoch}
	if l.m.queue {
		var leads bool
		if st.Start, st.Lag, leads = l.s.queues.Backlog(l.m.key); !leads {
			return failedStanding(ErrNotLeader)
		}
	} else {
		b, err := l.check(ctx, group, l.s.tick(), false)
		if err != nil {
			return failedStanding(err)
		}
		st.Start, st.Lag = b.backlog()
	}
	if err := l.latest().wait(ctx); err != nil {
		return failedStanding(err)
	}
	if err := l.log.VerifyLeader(ctx); err != nil || !l.leads() {
		return failedStanding(ErrNotLeader)
	}
	return st
}

// backlog returns the start offset, and how many records are not settled; -1 twice without a ledger.
func (b *book) backlog() (start, records int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ledger == nil {
		return -1, -1
	}
	b.trim()
	return b.ledger.start(), b.ledger.unsettled + max(b.end(b.l.s.settings(b.group))-b.ledger.next, 0)
}

func failedStanding(err error) Standing { return Standing{Start: -1, Lag: -1, Epoch: -1, Err: err} }
