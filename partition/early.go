package partition

import "github.com/balsa-broker/balsa/segment"

// EarlySender is a transport that can replicate the leader's entries while the leader syncs them.
type EarlySender interface {
	SendEarly(term, prev, commit uint64, frames [][]byte)
}

// appendToLog appends entries to the log. If they are this leader's proposals, it offers them to the transport before
// the sync. Proposals follow Raft's no-op, so the preceding entry has their term.
func (s *logStore) appendToLog(entries []segment.NewEntry, proposals bool) error {
	g := s.group.running.Load()
	if !proposals || g == nil || g.early == nil || len(entries) > maxAppendEntries {
		return s.log.Append(entries)
	}
	return s.log.AppendNotify(entries, func(frames [][]byte) {
		g.early.SendEarly(entries[0].Term, entries[0].Index-1, g.raft.CommitIndex(), frames)
	})
}
