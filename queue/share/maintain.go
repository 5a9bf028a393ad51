package share

import (
	"github.com/balsa-broker/balsa/internal/retry"
)

// The leader asks the coordinators for the groups' grants once in every checkEvery maintenance runs. It thereby learns
// that a group was deleted even if the coordinator's notification was lost.
const checkEvery = 30

// maintain does the leader's background work, until l ends.
func (l *leadership) maintain() {
	select {
	case <-l.s.started:
	case <-l.ctx.Done():
		return
	}
	for _, b := range l.sharePartitions() {
		b.mu.Lock()
		b.startDeadLetters()
		b.mu.Unlock()
	}
	for round := 1; retry.Sleep(l.ctx, l.s.maintainEvery) == nil; round++ {
		if round%checkEvery == 0 {
			for _, b := range l.sharePartitions() {
				_, _ = l.syncGrant(l.ctx, b.group, l.s.tick(), false) // after an error, a later iteration tries again
			}
		}
		if l.log.Config().CleanupCompact {
			l.logSnapshots()
		}
	}
}

// logSnapshots logs the complete state of each ledger, followed by the list of ledgers. This makes all older frames
// obsolete, so compaction can remove them (rule S5). It does nothing until enough frames have accumulated.
func (l *leadership) logSnapshots() {
	l.mu.Lock()
	due := l.grown >= l.s.snapshotEvery
	l.mu.Unlock()
	if !due {
		return
	}
	obsolete, size := l.log.Applied(), 0
	for _, b := range l.sharePartitions() {
		b.mu.Lock()
		if b.ledger != nil {
			whole := appendWhole(nil, b.ledger)
			size += len(whole)
			l.submit(func(c *commit) { c.frame = append(c.frame, whole...) })
		}
		b.mu.Unlock()
	}
	l.submit(func(c *commit) {
		var ids []uint64
		for _, b := range l.groups {
			if b.id != 0 {
				ids = append(ids, b.id)
			}
		}
		c.frame, c.obsolete = appendRoster(c.frame, ids), obsolete
		// Start below zero, so that the snapshot's own frames are not counted and large ledgers are logged less often.
		l.grown = -2 * size
	})
}
