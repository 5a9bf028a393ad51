package leader

import (
	"crypto/sha256"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// forgetIDsAfter delays the frame that frees expired IDs, in ms, so that a quiet queue is not woken for each of them.
const forgetIDsAfter = 10_000

// id returns the ID by which the ledger recognizes a duplicate of the message, or the zero value. Ledgers store the
// result, so the function must never change. A publisher must not be able to find the hash of another one's ID.
func (m *stored) id(limits *options.Queue) (id ledger.ID) {
	if limits.Ledger[ledger.DedupSize] == 0 {
		return id
	}
	if text := m.message.DeduplicationID(limits.Ledger[ledger.DedupWindow] > 0); text != "" {
		sum := sha256.Sum256([]byte(text))
		copy(id[:], sum[:])
	}
	return id
}

// forgetExpiredIDs logs the time if that frees IDs in a large ledger, and schedules the next check.
func (l *Leadership) forgetExpiredIDs(now int64, trusted bool) {
	var due int64
	l.View(func(state *ledger.Ledger) { due = state.IDsDue() })
	switch {
	case due == 0 || !l.large.Load():
	case now < due+forgetIDsAfter:
		l.scheduleIn(due + forgetIDsAfter - now)
	case !trusted || l.propose(&proposal{}) != nil:
		l.retrySoon()
	default:
		l.scheduleIn(forgetIDsAfter)
	}
}
