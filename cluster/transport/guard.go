package transport

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/raftconf"
)

// decodeAppend converts one part, or a heartbeat, to an AppendEntries for Raft. It validates the entries and applies
// safety rules 4 and 5.
func (e *Endpoint) decodeAppend(it *inbound) (*raft.AppendEntriesRequest, error) {
	p := it.part
	q := &raft.AppendEntriesRequest{
		RPCHeader: it.rpcHeader(), Term: p.term, PrevLogEntry: p.prevIndex, PrevLogTerm: p.prevTerm, LeaderCommitIndex: p.commit,
	}
	q.Leader = q.Addr //nolint:staticcheck // deprecated, and raft's handlers still read it
	if p.count > 0 {
		logs, err := e.group.DecodeEntries(p.prevIndex+1, int(p.count), it.entries)
		if err != nil {
			return nil, fmt.Errorf("decode entries from %d: %w", p.prevIndex+1, err)
		}
		if err := checkEntries(p, logs); err != nil {
			return nil, err
		}
		q.Entries = logs
	}
	if it.h.typ == frameAppend {
		if g, ok := e.group.(CommitObserver); ok {
			g.LeaderCommitted(p.commit)
			// The leader sends a higher index when the request's own entries are committed.
			another := p.count > 0 && p.commit <= p.prevIndex
			if another && len(it.entries) <= inlineBytes && g.DefersCommit(p.commit) {
				q.LeaderCommitIndex = 0
			}
		}
		belowLogStart(e.group, q)
		clampCommit(q)
	}
	return q, nil
}

// checkEntries checks the invariants that hold for every request from a valid leader.
func checkEntries(p appendPart, logs []*raft.Log) error {
	if len(logs) != int(p.count) {
		return fmt.Errorf("%w: %d entries decoded, %d announced", errMalformed, len(logs), p.count)
	}
	term := p.prevTerm
	for i, l := range logs {
		if l.Index != p.prevIndex+1+uint64(i) {
			return fmt.Errorf("%w: entry %d where %d was due", errMalformed, l.Index, p.prevIndex+1+uint64(i))
		}
		if l.Term < term || l.Term > p.term {
			return fmt.Errorf("%w: entry %d has term %d after term %d in a request of term %d", errMalformed, l.Index, l.Term, term, p.term)
		}
		term = l.Term
		if l.Type == raft.LogConfiguration {
			if _, err := raftconf.Decode(l.Data); err != nil {
				return fmt.Errorf("%w: entry %d: %w", errMalformed, l.Index, err)
			}
		}
	}
	return nil
}

// clampCommit implements safety rule 4: it limits the commit index to the last entry of the request. Raft limits the
// commit index only to the end of the local log, so it could commit divergent local entries that lie beyond the
// request's last entry.
func clampCommit(q *raft.AppendEntriesRequest) {
	q.LeaderCommitIndex = min(q.LeaderCommitIndex, lastEntry(q))
}

// belowLogStart implements safety rule 5. If a request's previous entry lies before the start of the local log, Raft
// cannot check that entry and would reject the request forever. The entries before the local log are committed, and
// thus in the log of every current leader, so belowLogStart drops them from the request.
//
// If no entries remain, Raft still receives an empty request and checks its term. Otherwise a deposed leader could take
// the response as an acknowledgement of its divergent entries.
func belowLogStart(g Group, q *raft.AppendEntriesRequest) {
	floor := logFloor(g)
	if q.PrevLogEntry >= floor {
		return
	}
	end := lastEntry(q)
	if end <= floor {
		if end == 0 {
			return // already empty
		}
		q.Entries, q.PrevLogEntry, q.PrevLogTerm, q.LeaderCommitIndex = nil, 0, 0, 0
		return
	}
	term, ok := g.Term(floor)
	if !ok {
		return // Raft rejects the request, and the leader retries from another index
	}
	q.Entries = q.Entries[floor-q.PrevLogEntry:]
	q.PrevLogEntry, q.PrevLogTerm = floor, term
}

// logFloor returns the last index before the local log. All entries up to it were committed here.
func logFloor(g Group) uint64 {
	if first := g.FirstIndex(); first > 0 {
		return first - 1
	}
	if g.LastIndex() == 0 {
		return g.Committed() // the checkpoint's index, or 0 if there is none
	}
	return 0
}

// snapshotVerdict is what to do with an InstallSnapshot.
type snapshotVerdict int

const (
	snapshotInstall  snapshotVerdict = iota // pass it to Raft
	snapshotHave                            // respond with success and change nothing
	snapshotWipe                            // the log diverged: empty it first
	snapshotUnproven                        // the log has the snapshot's index, but with an unknown term: reject
)

// decideSnapshot decides how a follower handles a snapshot (safety rule 6). A single failed append can move a leader's
// nextIndex below the start of its log, so healthy followers receive snapshots too. Left to itself, Raft would then
// discard their logs, or resend the snapshot forever.
func decideSnapshot(g Group, index, term uint64) snapshotVerdict {
	have, known := g.Term(index)
	switch first, last := g.FirstIndex(), g.LastIndex(); {
	case known && have == term:
		return snapshotHave
	case index <= g.Committed() || (first > 0 && index <= first-1):
		return snapshotHave
	case last < index:
		return snapshotInstall
	case known:
		return snapshotWipe
	default:
		return snapshotUnproven
	}
}
