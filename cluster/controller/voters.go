package controller

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/boolean"
)

// memberState is the input of nextVoter for one member.
type memberState struct {
	Member
	voter    bool
	alive    bool
	lost     time.Duration // how long the member has been down, if longer than the voter timeout; otherwise 0
	eligible bool          // the member's broker is registered with this disk
	unready  bool          // the member cannot take over leadership now
	drained  bool          // the member should vote only if no other member can
	leaving  bool          // the member must stop being a voter
	rack     string
}

// voterStep is the next change of the voters. At most one field is set.
type voterStep struct {
	add      []Member // candidates; the first that has caught up is promoted
	pair     bool     // promote only if two candidates have caught up
	demote   *Member
	handOver *Member // the target of a leadership transfer
}

// nextVoter returns the next change of the voters. The argument want is the target number of voters, and is odd.
// nextVoter promotes before it demotes, and demotes only if a majority of the remaining voters is alive. A member is
// healthy unless it is lost, drained or leaving. The first of these steps that applies is taken.
//
//  1. A leader that is drained or leaving transfers leadership.
//  2. If there are too many voters, the worst voter is demoted.
//  3. If there are too few healthy voters, or if any voter is unhealthy, a healthy member is promoted. If there are too
//     few voters and no healthy candidates, a drained member is promoted.
//  4. A leaving voter is demoted. If the number of voters is even, a lost or drained voter is demoted too.
//  5. If two voters share a rack, a healthy member in a rack without a voter is promoted.
//
// A group with a single voter grows only when two more members are ready, because two voters are less available than
// one.
func nextVoter(self Member, want int, states []memberState) voterStep {
	var voters, good, spare []memberState
	// The variable usable counts the voters that are not lost or leaving; healthy also excludes drained voters.
	usable, healthy := 0, 0
	for _, s := range states {
		switch {
		case s.voter:
			voters = append(voters, s)
			if s.lost == 0 && !s.leaving {
				usable++
				if !s.drained {
					healthy++
				}
			}
		case !s.alive || !s.eligible || s.leaving:
		case s.drained:
			spare = append(spare, s)
		default:
			good = append(good, s)
		}
	}
	if to := nextLeader(self, voters); to != nil {
		return voterStep{handOver: to}
	}
	ranked := rank(self, voters)
	if len(voters) > want {
		if s := demotion(self, ranked, 0); s.demote != nil {
			return s
		}
	}
	reach := min(want, healthy+len(good))
	if reach%2 == 0 {
		reach--
	}
	bad := penalty(ranked[0], voters)
	if healthy < reach || bad > penaltySameRack && len(good) > 0 {
		return voterStep{add: rankCandidates(voters, good), pair: len(voters) == 1 && healthy == 1}
	}
	if reach = min(want, usable+len(good)+len(spare)); usable < reach && reach%2 == 1 && len(voters) > 1 &&
		len(good) == 0 {
		return voterStep{add: rankCandidates(voters, spare)}
	}
	least := penaltyLeaving
	if len(voters)%2 == 0 {
		least = penaltyDrained
	}
	if s := demotion(self, ranked, least); s.demote != nil {
		return s
	}
	if len(voters) == want && bad == penaltySameRack {
		free := slices.DeleteFunc(good, func(g memberState) bool {
			return slices.ContainsFunc(voters, func(v memberState) bool { return v.rack == g.rack })
		})
		return voterStep{add: rankCandidates(voters, free)}
	}
	return voterStep{}
}

// nextLeader returns the voter to which a drained or leaving leader should transfer leadership, or nil. It chooses a
// drained voter only if the leader is leaving.
func nextLeader(self Member, voters []memberState) *Member {
	i := slices.IndexFunc(voters, func(s memberState) bool { return s.Member == self && (s.drained || s.leaving) })
	if i < 0 {
		return nil
	}
	for _, drained := range []bool{false, true} {
		for _, s := range voters {
			if s.alive && s.eligible && !s.unready && !s.leaving && s.drained == drained &&
				(!drained || voters[i].leaving) {
				return &s.Member
			}
		}
	}
	return nil
}

// Penalties rank the voters for demotion.
const (
	penaltySameRack = 1 // the voter's rack has another voter
	penaltyDrained  = 2
	penaltyLost     = 3
	penaltyLeaving  = 4
)

func penalty(s memberState, voters []memberState) int {
	switch {
	case s.leaving:
		return penaltyLeaving
	case s.lost > 0:
		return penaltyLost
	case s.drained:
		return penaltyDrained
	}
	for _, o := range voters {
		if o.Member != s.Member && o.rack == s.rack {
			return penaltySameRack
		}
	}
	return 0
}

// rank sorts voters, worst first. It compares penalties first, and then how long the voters have been lost. Among
// equals, a voter that is down comes before a live voter, a follower before the leader, and a higher node ID before a
// lower one.
func rank(self Member, voters []memberState) []memberState {
	return slices.SortedFunc(slices.Values(voters), func(a, b memberState) int {
		return -cmp.Or(
			cmp.Compare(penalty(a, voters), penalty(b, voters)), cmp.Compare(a.lost, b.lost),
			boolean.Compare(b.alive, a.alive), boolean.Compare(b.Member == self, a.Member == self),
			cmp.Compare(a.Node, b.Node),
		)
	})
}

// demotion returns a step that demotes the worst voter whose penalty is not below the argument least. A majority of the
// remaining voters must be alive. The leader never demotes itself.
func demotion(self Member, ranked []memberState, least int) voterStep {
	alive := 0
	for _, s := range ranked {
		if s.alive {
			alive++
		}
	}
	for _, s := range ranked {
		left := alive
		if s.alive {
			left--
		}
		if s.Member != self && penalty(s, ranked) >= least && left > (len(ranked)-1)/2 {
			return voterStep{demote: &s.Member}
		}
	}
	return voterStep{}
}

// rankCandidates sorts candidates by the number of healthy voters in their rack, and then by node ID.
func rankCandidates(voters, candidates []memberState) []Member {
	racks := map[string]int{}
	for _, s := range voters {
		if s.lost == 0 && !s.leaving && !s.drained {
			racks[s.rack]++
		}
	}
	candidates = slices.Clone(candidates)
	slices.SortFunc(candidates, func(a, b memberState) int {
		return cmp.Or(cmp.Compare(racks[a.rack], racks[b.rack]), cmp.Compare(a.Node, b.Node))
	})
	list := make([]Member, len(candidates))
	for i, s := range candidates {
		list[i] = s.Member
	}
	return list
}

// states returns the state of each member as this leader sees it.
func (c *Controller) states(img *meta.Image, members []MemberStatus, alive []Member) []memberState {
	list := make([]memberState, 0, len(members))
	for _, m := range members {
		s := memberState{
			Member: m.Member, voter: m.Voter, eligible: registered(img, m.Member),
			alive: m.Member == c.self || slices.Contains(alive, m.Member),
		}
		s.unready = !c.Follows(m.Member) || time.Since(c.transferFailed[m.Member]) < handOverPause
		if b := img.Brokers[m.Node]; b != nil {
			s.rack, s.drained, s.leaving = b.Rack, b.Drained, b.Leaving
		}
		if away := c.absentFor(m.Member); away >= c.voterTimeout() {
			s.lost = away
		}
		list = append(list, s)
	}
	return list
}

func (c *Controller) takeVoterStep(ctx context.Context, s voterStep) (changed bool, err error) {
	switch {
	case s.handOver != nil:
		if err := c.HandOver(ctx, *s.handOver); err != nil {
			c.transferFailed[*s.handOver] = time.Now()
			return false, err
		}
		c.logger.Info("this broker is drained: it has transferred the controller's leadership", "member", *s.handOver)
		return true, nil
	case s.demote != nil:
		return true, c.Demote(ctx, *s.demote)
	case len(s.add) > 0:
		caughtUp := c.caughtUp(ctx, s.add)
		if len(caughtUp) == 0 || s.pair && len(caughtUp) < 2 {
			return false, nil
		}
		return true, c.AddVoter(ctx, caughtUp[0])
	}
	return false, nil
}

func (c *Controller) voterTimeout() time.Duration {
	if c.o.VoterTimeout != nil {
		return c.o.VoterTimeout()
	}
	return absentGrace
}

// wantedVoters returns the configured number of voters, rounded down to an odd one.
func (c *Controller) wantedVoters() int {
	n := 3
	if c.o.Voters != nil {
		n = max(1, c.o.Voters())
	}
	return n - (n+1)%2
}
