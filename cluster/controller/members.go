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
	// absentGrace is how long a member that is not registered may be away before it is dropped.
	absentGrace = time.Minute
	// maxVoterLag is how many entries a member may lack when it gets a vote: AddVoter counts it at once.
	maxVoterLag = 256
	// handOverPause is how long a voter that did not take over is left alone: Raft refuses every command meanwhile.
	handOverPause = time.Minute
)

func (c *Controller) servers() []raft.Server {
	f := c.raft.Load().GetConfiguration() // answered from a copy, at once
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

// AddVoter gives a member a vote. Leader only, as are the next three.
func (c *Controller) AddVoter(ctx context.Context, m Member) error {
	return c.change(ctx, "add voter", m, func(r *raft.Raft) raft.Future {
		return r.AddVoter(m.ServerID(), raft.ServerAddress(m.ServerID()), 0, memberTimeout)
	})
}

// AddNonvoter adds a member that follows.
func (c *Controller) AddNonvoter(ctx context.Context, m Member) error {
	return c.change(ctx, "add", m, func(r *raft.Raft) raft.Future {
		return r.AddNonvoter(m.ServerID(), raft.ServerAddress(m.ServerID()), 0, memberTimeout)
	})
}

// Demote takes a member's vote.
func (c *Controller) Demote(ctx context.Context, m Member) error {
	return c.change(ctx, "demote", m, func(r *raft.Raft) raft.Future { return r.DemoteVoter(m.ServerID(), 0, memberTimeout) })
}

// Remove takes another member out.
func (c *Controller) Remove(ctx context.Context, m Member) error {
	return c.change(ctx, "remove", m, func(r *raft.Raft) raft.Future { return r.RemoveServer(m.ServerID(), 0, memberTimeout) })
}

// HandOver makes another voter the controller. Nothing happens if this one is none. The caller chooses the voter, as Raft itself may choose
// one that is dead and wait for it.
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

// Follows says whether a member has of late had all that this leader has. One whose disk hangs is alive, and would never take over.
func (c *Controller) Follows(m Member) bool {
	_, last, ok := c.endpoint.Progress(m.ReplicaID())
	return ok && time.Since(last) < 8*c.o.Timing.Heartbeat // an idle one says so every ten seconds only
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

// Reconcile moves the group's members one step towards what they should be; the node calls it on the leader, every
// second or so and after each new image, with the brokers that gossip holds for alive. It returns whether it changed
// something (then there may be more to do). On a follower it does nothing. Steps, the first that applies:
//
//  1. A member whose broker is registered with another incarnation goes: its disk is gone. So does one whose broker runs as
//     a later member of the same disk: its log was damaged.
//  2. A member whose broker is not registered and has been away for a minute goes.
//  3. An alive registered broker that is no member becomes one without a vote.
//  4. A vote is given or taken: nextVoter.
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

// replaced: the broker runs as a later member of the same disk, for this one's log was damaged. Gossip may still name an earlier one.
func replaced(m Member, disk uint64, alive []Member) bool {
	return slices.ContainsFunc(alive, func(a Member) bool {
		return a.Node == m.Node && a.OnDisk(disk) && a.generation(disk) > m.generation(disk)
	})
}

// caughtUp are those candidates that hold nearly all of the log, in their order. They are asked together. One that has nothing knows no
// configuration, and grants no vote: should the leader need it for a majority and fall out before it is filled, nobody would lead any more.
func (c *Controller) caughtUp(ctx context.Context, candidates []Member) []Member {
	candidates = candidates[:min(len(candidates), 2*c.wantedVoters())]
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	last := c.store.lastIndex.Load()
	ok := make([]bool, len(candidates))
	var wg sync.WaitGroup
	for i, m := range candidates {
		wg.Go(func() {
			applied, answered := c.appliedIndex(ctx, m)
			ok[i] = answered && caughtUp(applied, last)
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

// noteAbsent remembers since when members are away, as far as this leader saw it.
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
