package share

import (
	"time"
)

// What a leader does without being asked.

const (
	// tendEvery is how often a leader looks after its ledgers, and checkEvery after how many such looks it asks their coordinators. So it
	// learns of a deleted group also if the coordinator's call did not reach it.
	tendEvery  = 10 * time.Second
	checkEvery = 30
	// wholeEvery is after how many bytes of frames a compacted partition logs its ledgers as a whole.
	wholeEvery = 1 << 20
)

// tend runs until the lead ends.
func (l *lead) tend() {
	select {
	case <-l.s.started:
	case <-l.ctx.Done():
		return
	}
	for _, b := range l.allBooks() {
		b.mu.Lock()
		b.bury()
		b.mu.Unlock()
	}
	for round := 1; pause(l.ctx, l.s.tendEvery); round++ {
		if round%checkEvery == 0 {
			for _, b := range l.allBooks() {
				_, _ = l.check(l.ctx, b.group, l.s.tick(), false) // the next round tries again
			}
		}
		if l.log.Config().CleanupCompact {
			l.logWhole()
		}
	}
}

// logWhole logs each ledger as a whole, and then which ones there are. That makes all older frames obsolete, so that compaction can take them
// out (rule S5). It does nothing until there are enough of them.
func (l *lead) logWhole() {
	l.mu.Lock()
	due := l.grown >= l.s.wholeEvery
	l.mu.Unlock()
	if !due {
		return
	}
	obsolete, size := l.log.Applied(), 0
	for _, b := range l.allBooks() {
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
		for _, b := range l.books {
			if b.id != 0 {
				ids = append(ids, b.id)
			}
		}
		c.frame, c.obsolete = appendRoster(c.frame, ids), obsolete
		l.grown = -2 * size // these frames do not count, and large ledgers are logged less often
	})
}
