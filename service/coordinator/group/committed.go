package group

import (
	"iter"

	"github.com/balsa-broker/balsa/cluster/api"
)

// Committed holds a group's committed offsets, from which its lag is computed.
type Committed struct {
	Group   string
	Members int
	Offsets map[Partition]int64 // offsets of the next records to read
	// LastCommit is the time of the newest commit in Unix ms, or 0. Offsets that a mirror has copied do not count.
	LastCommit int64
	// Anchored is set if the group has a ledger in some partition. See Anchor.
	Anchored bool
}

// Committed yields the committed offsets of the groups that this broker coordinates, in no particular order. It
// excludes offsets in open transactions. For a classic group, it counts the members of the last completed generation.
// If the filter wanted is nil, it yields all groups. Each is copied only when it is yielded, because a copy of all may
// not fit into memory. The caller owns the copies, and may iterate again.
func (c *Coordinator) Committed(wanted func(group string) bool) iter.Seq[Committed] {
	return func(yield func(Committed) bool) {
		shards, _ := c.leads()
		for _, s := range shards {
			var ids []string
			s.lead.View(func(st *State) {
				st.Groups(func(g *Group) { ids = append(ids, g.ID) })
			})

			for _, id := range ids {
				if wanted != nil && !wanted(id) {
					continue
				}
				if one, exists := s.committed(id); exists && !yield(one) {
					return
				}
			}
		}
	}
}

func (s *shard) committed(id string) (one Committed, exists bool) {
	s.lead.View(func(st *State) {
		g := st.Group(id)
		if g == nil {
			return
		}
		one, exists = Committed{Group: id, Offsets: make(map[Partition]int64, len(g.Offsets))}, true
		for p, o := range g.Offsets {
			one.Offsets[p] = o.Offset
			one.Anchored = one.Anchored || api.IsAnchor(o.Metadata, o.Offset)
			if !o.Mirrored {
				one.LastCommit = max(one.LastCommit, o.CommitTime)
			}
		}
		switch {
		case g.Consumer != nil:
			one.Members = g.Consumer.memberCount()
		case g.Share != nil:
			one.Members = len(g.Share.Members)
		case g.Classic != nil:
			one.Members = len(g.Classic.Members)
		}
	})
	return one, exists
}
