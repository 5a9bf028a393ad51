package group

// Committed holds a group's committed offsets, from which its lag is computed.
type Committed struct {
	Group   string
	Members int
	Offsets map[Partition]int64 // offsets of the next records to read
	// LastCommit is the time of the newest commit in Unix ms, or 0. Offsets that a mirror has copied do not count.
	LastCommit int64
}

// Committed returns the committed offsets of the groups that this broker coordinates, in no particular order. It
// excludes offsets in open transactions. For a classic group, it counts the members of the last completed generation.
// If the filter wanted is nil, all groups are returned. The caller owns the result.
func (c *Coordinator) Committed(wanted func(group string) bool) []Committed {
	var out []Committed
	shards, _ := c.leads()
	for _, s := range shards {
		s.lead.View(func(st *State) {
			st.Groups(func(g *Group) {
				if wanted != nil && !wanted(g.ID) {
					return
				}
				one := Committed{Group: g.ID, Offsets: make(map[Partition]int64, len(g.Offsets))}
				for p, o := range g.Offsets {
					one.Offsets[p] = o.Offset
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
				out = append(out, one)
			})
		})
	}
	return out
}
