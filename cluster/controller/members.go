package controller

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	// memberTimeout bounds one change of the configuration.
	memberTimeout = 10 * time.Second
	// absentGrace is how long an unregistered member may be down before it is removed.
	absentGrace = time.Minute
	// maxVoterLag is how many entries a member may lag when it is promoted. A new voter counts towards the quorum
	// immediately.
	maxVoterLag = 256
	// handOverPause is the pause before another transfer to a voter that failed to take over. Raft rejects all commands
	// during a transfer.
	handOverPause = time.Minute
)

func (c *Controller) servers() []raft.Server {
	f := c.raft.Load().GetConfiguration() // served from a copy, without blocking
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

func (c *Controller) voters() []raft.ServerID {
	var ids []raft.ServerID
	for _, s := range c.servers() {
		if s.Suffrage == raft.Voter {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// Members are the members of the group as this broker knows them.
func (c *Controller) Members() []MemberStatus {
	var members []MemberStatus
	for _, s := range c.servers() {
		if m, err := parseMember(s.ID); err == nil {
			members = append(members, MemberStatus{Member: m, Voter: s.Suffrage == raft.Voter})
		}
	}
	return members
}

// AddVoter makes a member a voter. Like AddNonvoter, Demote and Remove, it works only on the leader.
func (c *Controller) AddVoter(ctx context.Context, m Member) error {
	return c.change(ctx, "add voter", m, func(r *raft.Raft) raft.Future {
		return r.AddVoter(m.ServerID(), raft.ServerAddress(m.ServerID()), 0, memberTimeout)
	})
}

// AddNonvoter adds a non-voting member.
func (c *Controller) AddNonvoter(ctx context.Context, m Member) error {
	return c.change(ctx, "add", m, func(r *raft.Raft) raft.Future {
		return r.AddNonvoter(m.ServerID(), raft.ServerAddress(m.ServerID()), 0, memberTimeout)
	})
}

// Demote makes a voter a non-voting member.
func (c *Controller) Demote(ctx context.Context, m Member) error {
	return c.change(ctx, "demote", m, func(r *raft.Raft) raft.Future { return r.DemoteVoter(m.ServerID(), 0, memberTimeout) })
}

// Remove removes another member from the group.
func (c *Controller) Remove(ctx context.Context, m Member) error {
	return c.change(ctx, "remove", m, func(r *raft.Raft) raft.Future { return r.RemoveServer(m.ServerID(), 0, memberTimeout) })
}

// HandOver transfers leadership to a voter. It does nothing unless this member leads. The caller chooses the target,
// because Raft might choose a dead voter and wait for it.
func (c *Controller) HandOver(ctx context.Context, to Member) error {
	r := c.raft.Load()
	if r.State() != raft.Leader {
		return nil
	}
	if err := c.wait(ctx, r.LeadershipTransferToServer(to.ServerID(), raft.ServerAddress(to.ServerID()))); err != nil {
		return fmt.Errorf("hand over the controller to %s: %w", to, err)
	}
	return nil
}

// Follows reports whether a member was recently caught up with this leader. Liveness alone is not enough: a member
// whose disk hangs is alive, but could not take over as leader.
func (c *Controller) Follows(m Member) bool {
	_, last, ok := c.endpoint.Progress(m.ReplicaID())
	return ok && time.Since(last) < 8*c.o.Timing.Heartbeat // an idle follower confirms only every ten seconds
}

func (c *Controller) change(ctx context.Context, what string, m Member, do func(*raft.Raft) raft.Future) error {
	if err := c.wait(ctx, do(c.raft.Load())); err != nil {
		if errors.Is(err, raft.ErrNotLeader) {
			err = errors.Join(ErrNotLeader, err)
		}
		return fmt.Errorf("controller: %s member %s: %w", what, m, err)
	}
	c.logger.Info("the controller group changed", "what", what, "member", m)
	return nil
}

// Reconcile makes one membership change, given the live brokers, and reports whether it made one. It does nothing on a
// follower. It takes the first step that applies:
//
//  1. Remove a member whose broker has a new disk, or runs a later generation because its log was damaged.
//  2. Remove a member whose broker is unregistered and has been down for a minute.
//  3. Add a live, registered broker as a non-voting member.
//  4. Promote or demote a member (nextVoter).
func (c *Controller) Reconcile(ctx context.Context, alive []Member) (changed bool, err error) {
	if !c.IsLeader() {
		return false, nil
	}
	c.membersMu.Lock()
	defer c.membersMu.Unlock()
	img, members := c.Image(), c.Members()
	c.noteAbsent(members, alive)

	for _, m := range members {
		b := img.Brokers[m.Node]
		switch {
		case m.Member == c.self:
		case b != nil && (!m.OnDisk(b.Incarnation) || replaced(m.Member, b.Incarnation, alive)), b == nil && c.absentFor(m.Member) >= absentGrace:
			return true, c.Remove(ctx, m.Member)
		}
	}
	for _, m := range alive {
		if registered(img, m) && !slices.ContainsFunc(members, func(s MemberStatus) bool { return s.Node == m.Node }) {
			return true, c.AddNonvoter(ctx, m)
		}
	}
	return c.takeVoterStep(ctx, nextVoter(c.self, c.wantedVoters(), c.states(img, members, alive)))
}

func registered(img *meta.Image, m Member) bool {
	b := img.Brokers[m.Node]
	return b != nil && m.OnDisk(b.Incarnation)
}

// replaced reports whether a newer member (a later generation) has replaced m on the same disk. Gossip may still list
// an earlier generation, which is ignored.
func replaced(m Member, disk uint64, alive []Member) bool {
	return slices.ContainsFunc(alive, func(a Member) bool {
		return a.Node == m.Node && a.OnDisk(disk) && a.generation(disk) > m.generation(disk)
	})
}

// caughtUp queries the candidates concurrently, and returns the candidates that have nearly the whole log, in their
// original order. A member with an empty log is excluded, because it has no configuration and grants no votes. If the
// leader failed before such a voter caught up, the group might never elect another leader.
func (c *Controller) caughtUp(ctx context.Context, candidates []Member) []Member {
	candidates = candidates[:min(len(candidates), 2*c.wantedVoters())]
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	last := c.store.lastIndex.Load()
	ok := make([]bool, len(candidates))
	var wg sync.WaitGroup
	for i, m := range candidates {
		wg.Go(func() {
			applied, err := c.Applied(ctx, m)
			ok[i] = err == nil && caughtUp(applied, last)
		})
	}
	wg.Wait()
	var list []Member
	for i, m := range candidates {
		if ok[i] {
			list = append(list, m)
		}
	}
	return list
}

func caughtUp(applied, last uint64) bool { return applied > 0 && applied+maxVoterLag >= last }

// handleStatus answers with this member's incarnation and the last index it has applied.
func (c *Controller) handleStatus(context.Context, int32, []byte) ([]byte, error) {
	b := binary.BigEndian.AppendUint64(nil, c.self.Incarnation)
	return binary.BigEndian.AppendUint64(b, c.raft.Load().AppliedIndex()), nil
}

// noteAbsent records, for each member that is down, when this leader first saw it down.
func (c *Controller) noteAbsent(members []MemberStatus, alive []Member) {
	seen := map[raft.ServerID]bool{}
	for _, m := range members {
		id := m.ServerID()
		if m.Member == c.self || slices.Contains(alive, m.Member) {
			continue
		}
		seen[id] = true
		if _, ok := c.absent[id]; !ok {
			c.absent[id] = time.Now()
		}
	}
	for id := range c.absent {
		if !seen[id] {
			delete(c.absent, id)
		}
	}
}

func (c *Controller) absentFor(m Member) time.Duration {
	if t, ok := c.absent[m.ServerID()]; ok {
		return time.Since(t)
	}
	return 0
}
