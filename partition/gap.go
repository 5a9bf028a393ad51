package partition

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/segment"
)

// A gap frame replaces a run of entries that compaction has removed. The leader sends the whole gap frame in every
// request that covers one of these entries. At the first such entry the follower stores the whole gap, except any
// prefix that it already has. That is safe because a gap is committed: every future leader has the original entries or
// the same gap. Raft only learns of the entries that the request covers. When Raft later stores the remaining entries,
// they are already in the log. The gap of a mirror (see skipGap) may be uncommitted, but has only one entry.

// gapLogs returns up to n Raft log entries for the gap's indexes. The argument next is the first index.
func gapLogs(e segment.Entry, frame []byte, next uint64, n int) ([]*raft.Log, error) {
	g, err := segment.ParseGap(e)
	if err != nil {
		return nil, err
	}
	if n < 1 {
		return nil, fmt.Errorf("%w: the gap %d..%d follows the last entry of the request",
			segment.ErrCorrupt, g.First, g.Last)
	}
	var out []*raft.Log
	for i := next; i <= g.Last && len(out) < n; i++ {
		out = append(out, &raft.Log{Index: i, Term: g.TermAt(i), Type: raft.LogCommand, Data: frame, Extensions: extGap})
	}
	return out, nil
}

// gapStore tracks gaps during one call of StoreLogs.
type gapStore struct {
	log  *segment.Log
	next uint64           // the next index that the log expects
	gap  *segment.GapInfo // the latest gap that this call has added
}

// stored reports whether the log already has the entry, as part of a gap.
func (s *gapStore) stored(l *raft.Log) (bool, error) {
	if l.Index >= s.next {
		return false, nil
	}
	if s.gap != nil && l.Index >= s.gap.First {
		if s.gap.TermAt(l.Index) == l.Term {
			return true, nil
		}
	} else if t, _, ok := s.log.Type(l.Index); ok && t == segment.Gap {
		if term, _ := s.log.Term(l.Index); term == l.Term {
			return true, nil
		}
	}
	return false, fmt.Errorf("%w: cannot store entry %d of term %d: expected entry %d",
		ErrCorrupt, l.Index, l.Term, s.next)
}

// entry returns the part of l's gap that the log lacks. It advances *next, the offset of the next record.
func (s *gapStore) entry(l *raft.Log, next *int64) (segment.NewEntry, error) {
	bad := func(err error) (segment.NewEntry, error) {
		return segment.NewEntry{}, fmt.Errorf("%w: the leader's gap at entry %d: %w", ErrCorrupt, l.Index, err)
	}
	e, _, err := segment.ParseFrame(l.Data)
	if err != nil {
		return bad(err)
	}
	g, err := segment.ParseGap(e)
	if err == nil && l.Index != s.next {
		err = fmt.Errorf("expected entry %d", s.next)
	}
	if err == nil {
		g, err = g.From(l.Index, *next)
	}
	if err != nil {
		return bad(err)
	}
	s.gap, s.next, *next = &g, g.Last+1, g.NextOffset
	return g.Entry(), nil
}
