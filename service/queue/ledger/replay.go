package ledger

import "slices"

// replay implements the setting Replay.
func (l *Ledger) replay(from int64) {
	if from >= l.next {
		return
	}

	// Gateways drop the messages of an ended session, and attach their consumers again.
	for _, s := range l.sessions {
		l.endSession(s, Released)
	}
	l.hadConsumer = false // an auto-delete queue waits for them

	// Forget the records from the offset on.
	var kept []int64
	gone := slices.DeleteFunc(l.Image().entries, func(e imageEntry) bool {
		if e.offset < from {
			kept = append(kept, e.offset)
		}
		return e.offset < from
	})
	l.removeEntries(gone)
	l.unsettled.fill(kept)
	l.forgetIDsFrom(from)

	// The relocated head of a key can have older records behind it.
	slices.SortFunc(gone, byOffset)
	for _, e := range gone {
		if !e.blocked && len(l.keys.blocked[e.key]) > 0 {
			l.keys.heads[e.offset] = e.key
			l.unblockKey(e.offset)
		}
	}

	l.redeliveredBelow = max(l.redeliveredBelow, l.next)
	l.next = from
	l.independent = false // the ancestors of this partition are rewound too
}

// Replayed counts the settled offsets that the setting Replay would make ready.
func (l *Ledger) Replayed(from int64) int64 {
	unsettled, _ := l.UnsettledFrom(from, 0)
	return max(l.end-from-unsettled, 0)
}

// Orphaned reports whether the copy of a delayed record must be admitted as a message of its own. After a Replay, the
// copy may be all that is left of a record that it has replaced earlier.
func (l *Ledger) Orphaned(copied, original int64) bool {
	return copied < l.redeliveredBelow && original < l.next && !l.unsettled.has(original)
}
