package group

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/memory"
)

// This file refuses new groups, members and offsets for which a replica has no memory. Updates and deletions always
// pass. Most of these responses have only an error code, so the status names the cause.

// census counts the groups of a shard: all, and those of the team to which a new group would belong.
type census struct{ all, inTeam int }

func (s *State) census(newGroup string) census { return census{s.Len(), s.teams.Beside(newGroup)} }

// checkNewGroup returns POLICY_VIOLATION unless a shard with so many groups has room for another.
func (s *shard) checkNewGroup(groups census) error {
	return checkNewGroup(groups, s.lead.CheckRoom(memory.Short))
}

// checkNewGroup is the method of that name for a decision without a shard. noRoom is the result of CheckRoom.
func checkNewGroup(groups census, noRoom error) error {
	switch {
	case groups.all >= maxGroups:
		return refuse(kerr.PolicyViolation, "The coordinator has its maximum of %d groups.", maxGroups)
	case groups.inTeam >= maxTeamGroups:
		return refuse(kerr.PolicyViolation, "The coordinator has its maximum of %d groups for one virtual host.",
			maxTeamGroups)
	case noRoom != nil:
		return refuse(kerr.PolicyViolation, "The group cannot be created: %v.", noRoom)
	}
	return nil
}

// checkNewMember returns an error that clients retry, unless a group has room for another member. The sessions of
// members that have stopped make that room.
func (s *shard) checkNewMember() error {
	if err := s.lead.CheckRoom(memory.Tight); err != nil {
		return refuse(kerr.CoordinatorNotAvailable, "The group cannot grow: %v.", err)
	}
	return nil
}

// checkNewOffsets returns POLICY_VIOLATION if a commit would add offsets for which there is no room. The members of a
// group may add some for longer, because an application that runs commits in each partition sooner or later.
func (s *shard) checkNewOffsets(id string, by Committer) error {
	from := memory.Short
	if by.Generation >= 0 {
		from = memory.Tight
	}
	noRoom := s.lead.CheckRoom(from)
	if noRoom == nil {
		return nil
	}

	img, adds := s.c.image(), false
	s.lead.View(func(st *State) {
		g := st.Group(id)
		for _, p := range by.partitions {
			t := img.TopicByID(p.topic)
			if g == nil || t == nil {
				adds = true
				return
			}
			if _, exists := g.Offsets[Partition{Topic: t.Name, ID: p.partition}]; !exists {
				adds = true
				return
			}
		}
	})
	if adds {
		return fmt.Errorf("%w: %w", kerr.PolicyViolation, noRoom)
	}
	return nil
}

// Bytes returns the approximate memory of the groups and offsets in a replica's state.
func (s *State) Bytes() (n int64) {
	for _, g := range s.groups {
		n += g.bytes()
	}
	return n
}

func (g *Group) bytes() int64 {
	const groupBytes, offsetBytes = 1000, 150
	n := groupBytes + len(g.ID) + len(g.Offsets)*offsetBytes
	for _, o := range g.Offsets {
		n += len(o.Metadata)
	}
	return int64(n)
}
