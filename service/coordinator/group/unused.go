package group

// An offset outlasts offsets.retention.minutes while its group could continue from it, which on an idle topic is for
// ever. Only an operator knows whether such a group will return, so the coordinator points it out and deletes nothing.

// stateUnused selects the unused groups in ListGroups. They have this state only in the answer to that filter, because
// Kafka does not know it.
const stateUnused = "Unused"

// unusedBefore returns the time in Unix milliseconds since which an unused group has done nothing.
func (c *Coordinator) unusedBefore() int64 {
	return c.clock().Add(-c.config().OffsetsRetention()).UnixMilli()
}

// unusedSince reports whether a group has offsets, but has had no member and no commit since a time.
func (g *Group) unusedSince(millis int64) bool {
	switch {
	case len(g.Offsets) == 0, len(g.Pending) > 0,
		g.Classic != nil && (len(g.Classic.Members) > 0 || g.Classic.StateTime > millis),
		g.Consumer != nil && (g.Consumer.memberCount() > 0 || g.Consumer.Since > millis):
		return false
	}
	for _, o := range g.Offsets {
		if o.CommitTime > millis {
			return false
		}
	}
	return true
}

// UnusedBytes returns the part of a replica's Bytes that unused groups take.
func (c *Coordinator) UnusedBytes(s *State) (n int64) {
	before := c.unusedBefore()
	for _, g := range s.groups {
		if g.unusedSince(before) {
			n += g.bytes()
		}
	}
	return n
}

// isUnused reports whether a listed group is unused.
func (s *shard) isUnused(l listed) (unused bool) {
	before := s.c.unusedBefore()
	s.lead.View(func(st *State) {
		g := st.Group(l.id)
		unused = l.state == phaseEmpty.String() && g != nil && g.unusedSince(before)
	})
	return unused
}
