package group

// Committed is what a group has committed: what lag is computed from.
type Committed struct {
	Group   string
	Members int
	Offsets map[Partition]int64 // offsets of the next records to read
}

// Committed gives the groups that this broker coordinates, in no order, as their logs have them: what is pending in an open
// transaction is not among the offsets. A classic group's members are those of its last whole generation. wanted nil: all
// groups. The result is the caller's.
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
