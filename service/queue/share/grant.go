package share

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
)

// Grant is the coordinator's record that a group reads a partition. The partition's leader creates, resets or drops the
// group's ledger to match it.
type Grant struct {
	// ID changes whenever the group's state in the partition must be reset. 0 means that the group does not read the
	// partition.
	ID uint64
	// Start is the group's initial offset, or one of the constants BySetting and Earliest.
	Start int64
}

// Values of Grant.Start.
const (
	BySetting = -1 // decided by share.auto.offset.reset at the first fetch
	Earliest  = -2
)

const (
	// maxGroups limits the ledgers of a partition.
	maxGroups = 1000
	// askTimeout limits a request to the coordinator.
	askTimeout = 3 * time.Second
)

// syncGrant asks the coordinator for the group's Grant and applies it. The argument `since` is a value of Service.tick:
// if the answer to a later request was already applied, syncGrant does not ask again.
//
// If the Grant has no explicit start offset, only a fetch creates the ledger. The returned share partition may
// therefore have no ledger.
func (l *leadership) syncGrant(ctx context.Context, group string, since uint64, fetch bool) (*sharePartition, error) {
	b := l.enter(group)
	defer l.leave(b)
	b.grantMu.Lock()
	defer b.grantMu.Unlock()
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

// enter returns the group's share partition, creating it if necessary. The share partition is not removed until l.leave
// is called.
func (l *leadership) enter(group string) *sharePartition {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.groups[group]
	if b == nil {
		b = &sharePartition{l: l, group: group, sessions: map[*Session]bool{}}
		l.groups[group] = b
	}
	b.checkers++
	return b
}

func (l *leadership) leave(b *sharePartition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b.checkers--
	if b.checkers == 0 && b.id == 0 {
		delete(l.groups, b.group)
	}
}

// begin creates the ledger.
func (b *sharePartition) begin(ctx context.Context, grant Grant) error {
	l := b.l
	l.mu.Lock()
	groups := len(l.groups)
	l.mu.Unlock()
	if groups > maxGroups {
		return ErrTooManyGroups
	}
	if err := l.log.CheckRoom(memory.Tight); err != nil {
		return err
	}
	start, err := b.firstOffset(ctx, grant)
	if err != nil {
		return err
	}
	b.ledger = &ledger{id: grant.ID, group: b.group, next: min(start, maxOffset)}
	l.submit(func(c *commit) { c.frame, b.id = appendWhole(c.frame, b.ledger), grant.ID })
	return nil
}

func (b *sharePartition) firstOffset(ctx context.Context, grant Grant) (int64, error) {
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

// GroupOffsets holds a group's start offset and lag in one partition.
type GroupOffsets struct {
	Start int64 // the lowest unsettled offset; -1 if the group has not started reading
	Lag   int64 // number of unsettled records; -1 if the group has not started reading
	Epoch int32 // the leader epoch
	Err   error
}

// offsets applies the group's current Grant and returns the group's offsets. Before it returns, a majority confirms
// that this broker is still the leader (safety rule 16).
func (l *leadership) offsets(ctx context.Context, group string) GroupOffsets {
	st := GroupOffsets{Epoch: l.epoch}
	if l.m.queue {
		var leads bool
		st.Start, st.Lag, leads = l.s.queues.Backlog(l.m.key)
		if !leads {
			return failedOffsets(ErrNotLeader)
		}
	} else {
		b, err := l.syncGrant(ctx, group, l.s.tick(), false)
		if err != nil {
			return failedOffsets(err)
		}
		st.Start, st.Lag = b.backlog()
	}
	if err := l.latest().wait(ctx); err != nil {
		return failedOffsets(err)
	}
	if err := l.log.VerifyLeader(ctx); err != nil || !l.leads() {
		return failedOffsets(ErrNotLeader)
	}
	return st
}

// backlog returns the start offset and the number of unsettled records, or -1, -1 without a ledger.
func (b *sharePartition) backlog() (start, records int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ledger == nil {
		return -1, -1
	}
	if !b.l.log.Sleep().Asleep() {
		b.trim()
	}
	// Leave out what trim would settle, because trimming would wake a sleeping partition.
	floor := b.l.log.LogStart()
	start = max(b.ledger.next, floor)
	records = max(b.end(b.l.s.settings(b.group))-start, 0)
	for _, s := range b.ledger.spans {
		if !s.dead() {
			s = s.cut(floor, maxOffset)
		}
		if s.first <= s.last {
			start, records = min(start, s.first), records+s.size()
		}
	}
	return start, records
}

func failedOffsets(err error) GroupOffsets {
	return GroupOffsets{Start: -1, Lag: -1, Epoch: -1, Err: err}
}
