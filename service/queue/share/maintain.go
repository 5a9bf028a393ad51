package share

import (
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/internal/retry"
)

// The leader asks the coordinators for the groups' grants once in every checkEvery maintenance runs. It thereby learns
// that a group was deleted even if the coordinator's notification was lost.
const checkEvery = 30

// maintain does the background work for the partitions that share groups read, until the service is closed.
func (s *Service) maintain() {
	for round := 1; retry.Sleep(s.ctx, s.maintainEvery) == nil; round++ {
		for key := range s.leads.Range {
			if l := key.(*leadership); l.log.Config().CleanupCompact {
				l.logSnapshots()
			}
		}
		if round%checkEvery == 0 && !s.checking.Swap(true) {
			s.tasks.Go(s.checkGrants)
		}
	}
}

// checkGrants compares all ledgers with their grants. It wakes only the partitions whose grants have changed.
func (s *Service) checkGrants() {
	defer s.checking.Store(false)
	var g errgroup.Group
	g.SetLimit(atOnce)
	for key := range s.leads.Range {
		l := key.(*leadership)
		for _, b := range l.sharePartitions() {
			g.Go(func() error {
				_, _ = l.syncGrant(l.ctx, b.group, s.tick(), false) // after an error, the next check tries again
				return nil
			})
		}
	}
	_ = g.Wait()
}

// resumeDeadLetters continues the dead-lettering that an earlier leader has left unfinished.
func (l *leadership) resumeDeadLetters() {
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
}

// logSnapshots logs the complete state of each ledger, followed by the list of ledgers. This makes all older frames
// obsolete, so compaction can remove them (rule S5). It does nothing until enough frames have accumulated.
func (l *leadership) logSnapshots() {
	l.mu.Lock()
	// A new leader assumes that a snapshot is due. That alone is no reason to wake the partition.
	due := l.grown >= l.s.snapshotEvery && (l.last != nil || !l.log.Sleep().Asleep())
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
	size += l.guest.LogSnapshot()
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
