package controller

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// memberState is a member of the group as the choice of voters sees it.
type memberState struct {
	Member
	voter    bool
	alive    bool
	lost     time.Duration // beyond the timeout for so long: its vote is another's; 0: it is not
	eligible bool          // its broker is registered with this disk: it may vote
	unready  bool          // cannot take over now
	drained  bool          // votes only for want of others
	leaving  bool          // is to vote no more
	rack     string
}

// voterStep is the next change of the voters. At most one field is set.
type voterStep struct {
	add      []Member // the first of them that has caught up gets a vote; from one voter to three: only if two have
	pair     bool     // of add: two must have caught up
	demote   *Member
	handOver *Member // this leader is to go: hand over to it
}

// nextVoter decides, from what the leader sees, which vote is given or taken next. One at a time, and first giving, then
// taking; a vote is taken only when a majority of the others is alive. The first that applies:
//
//  1. A leader that is drained or leaving hands over.
//  2. Too many voters: the worst one goes.
//  3. Too few good ones (of voters that are not lost, drained or leaving), or some that are not good: a good member gets a
//     vote. For want of one, a drained member, where even those would be too few.
//  4. A leaving voter goes, and of an even number one that is lost or drained: it helps nobody.
//  5. Two voters in one rack, and a good member in a rack without: that one gets a vote.
//
// From one voter to three only when two can be had: two voters survive less than one. want is odd.
func nextVoter(self Member, want int, states []memberState) voterStep {
	var voters, good, spare []memberState
	usable, healthy := 0, 0 // voters that are not lost or leaving, and those of them that are not drained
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
	if reach = min(want, usable+len(good)+len(spare)); usable < reach && reach%2 == 1 && len(voters) > 1 && len(good) == 0 {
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

// nextLeader is who takes the controller over from a leader that is drained or leaving; nil: nobody, or no need. A drained one
// only from one that is leaving.
func nextLeader(self Member, voters []memberState) *Member {
	i := slices.IndexFunc(voters, func(s memberState) bool { return s.Member == self && (s.drained || s.leaving) })
	if i < 0 {
		return nil
	}
	for _, drained := range []bool{false, true} {
		for _, s := range voters {
			if s.alive && s.eligible && !s.unready && !s.leaving && s.drained == drained && (!drained || voters[i].leaving) {
				return &s.Member
			}
		}
	}
	return nil
}

// How bad a voter is.
const (
	penaltySameRack = 1 // its rack has another voter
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

// rank orders voters, the worst first; of equal ones the longest lost, one that is away, not the leader, the highest node.
func rank(self Member, voters []memberState) []memberState {
	return slices.SortedFunc(slices.Values(voters), func(a, b memberState) int {
		return -cmp.Or(
			cmp.Compare(penalty(a, voters), penalty(b, voters)), cmp.Compare(a.lost, b.lost),
			compareBool(b.alive, a.alive), compareBool(b.Member == self, a.Member == self), cmp.Compare(a.Node, b.Node),
		)
	})
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// demotion takes the vote of the worst of those at least so bad, without whom a majority of the others is alive. A leader never
// takes its own.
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

// rankCandidates orders candidates: those in racks with fewest voters first, then by node.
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

// states of the group, as this leader sees them.
func (c *Controller) states(img *meta.Image, members []MemberStatus, alive []Member) []memberState {
	list := make([]memberState, 0, len(members))
	for _, m := range members {
		s := memberState{Member: m.Member, voter: m.Voter, alive: m.Member == c.self || slices.Contains(alive, m.Member), eligible: registered(img, m.Member)}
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

// takeVoterStep carries a step out.
func (c *Controller) takeVoterStep(ctx context.Context, s voterStep) (changed bool, err error) {
	switch {
	case s.handOver != nil:
		if err := c.HandOver(ctx, *s.handOver); err != nil {
			c.transferFailed[*s.handOver] = time.Now()
			return false, err
		}
		c.logger.Info("this broker is drained: another one is the controller", "member", *s.handOver)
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

// wantedVoters is odd.
func (c *Controller) wantedVoters() int {
	n := 3
	if c.o.Voters != nil {
		n = max(1, c.o.Voters())
	}
	return n - (n+1)%2
}
