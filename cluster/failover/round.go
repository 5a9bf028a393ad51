package failover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/partition"
)

// asked holds the answers of one group's voters to one poll.
type asked struct {
	o       *orphan
	term    uint64 // the local replica's term when the poll began
	voters  []partition.Replica
	answers map[partition.Replica]answer
}

// round polls the other voters of the groups in batch, and acts on the answers.
func (f *Driver) round(ctx context.Context, batch []*orphan) {
	groups := make([]*asked, 0, len(batch))
	perNode := make(map[int32][]*asked)
	for _, o := range batch {
		g := &asked{o: o, answers: make(map[partition.Replica]answer)}
		mine, ok := f.answerFor(o.r)
		if ok && f.forgetIfLed(o, mine) {
			continue
		}
		if ok {
			g.voters = o.r.Voters()
			if o.claims {
				g.voters = OrderVoters(g.voters, &[]partition.Replica{o.r.Self})
			}
			g.answers[o.r.Self], g.term = mine, mine.term
			// A replica whose disk hangs would only keep waking the others.
			if mine.state != stateLeader && !f.gone(f.self) {
				for _, v := range g.voters {
					if v.Node != f.self && !f.gone(v.Node) {
						perNode[v.Node] = append(perNode[v.Node], g)
					}
				}
			}
		}
		groups = append(groups, g)
	}
	f.poll(ctx, perNode)
	if ctx.Err() != nil {
		return
	}
	var stand []*Replica
	for _, g := range groups {
		stands := f.conclude(g)
		if p := g.o.r.Partition(); p != nil && isElecting(g.voters, g.answers) {
			p.Sleep().ElectionContinues()
		}
		if p := g.o.r.group(); p != nil && isElecting(g.voters, g.answers) && isSaving(g.answers) {
			p.YieldToElection()
		}
		switch {
		case !stands:
		case g.o.woken:
			f.timeoutNow(g.o.r)
		default:
			stand = append(stand, g.o.r)
		}
	}
	f.campaign(stand)
	f.Kick()
}

func (f *Driver) question(g *asked, node int32) question {
	mine := g.answers[g.o.r.Self]
	q := question{asker: g.o.r.Self, term: mine.term, last: logPosition{mine.lastTerm, mine.lastIndex}}
	for _, v := range g.voters {
		if v.Node == node {
			q.group = v.ID
			q.before = before(g.o.r.Self, v, g.voters)
		}
	}
	return q
}

// campaign starts an election on each replica, and counts those of partitions.
func (f *Driver) campaign(stand []*Replica) {
	for _, r := range stand {
		if f.timeoutNow(r) && r.Controller == nil {
			f.Elections.Add(1)
		}
	}
}

// timeoutNow sends a replica a TimeoutNow, and reports whether it did. It does not wait, because Raft may be busy.
func (f *Driver) timeoutNow(r *Replica) bool {
	// Allow only one pending TimeoutNow, because a second request would depose the replica after it has won.
	ra := r.Raft()
	was := r.electing.Load()
	if ra == nil || was == ra || !r.electing.CompareAndSwap(was, ra) {
		return false
	}
	over := func() { r.electing.CompareAndSwap(ra, nil) }
	// Check the state after the swap, because the replica may have won the previous election.
	term, p := ra.CurrentTerm(), r.group()
	if p == nil || electionState(p, ra) != raft.Follower {
		over()
		return false
	}
	f.wg.Go(func() {
		f.withdraw(r, term) // from a pre-vote
		if ra.State() != raft.Follower {
			over()
			return
		}
		var err error
		if used := r.votersTerm.Load(); used > ra.CurrentTerm() { // the votes of that term may have been cast
			err = f.net.RaiseTerm(r.Self.ID, used)
		}
		if err == nil {
			err = f.net.TimeoutNow(r.Self.ID)
		}
		if err != nil {
			f.log.Debug("Starting an election", "replica", r.Self.String(), "err", err)
		}
		if errors.Is(err, transport.ErrTimeout) {
			time.AfterFunc(campaignTimeout, over) // the TimeoutNow may still be in Raft's inbox
			return
		}
		over()
	})
	return true
}

// conclude acts on one group's answers, and reports whether the local replica should campaign now.
func (f *Driver) conclude(g *asked) (stand bool) {
	now := time.Now()
	o := g.o
	f.mu.Lock()
	defer f.mu.Unlock()
	o.busy = false
	o.rounds++
	// The replica was closed or has slept in the meantime.
	if len(g.voters) == 0 || (o.woken && f.orphans[o.r.Self.ID] != o) {
		f.forgetLocked(o)
		return false
	}
	f.addLateLocked(g, now)
	saving := isSaving(g.answers)
	if saving {
		o.candidate = now
	}
	voted := !saving && f.allHaveVoted(g)
	defeated := voted && o.voted // a vote that was granted has had a whole round to arrive
	o.voted = voted
	idle := now.Sub(o.candidate) - 2*o.roundTrip // without the time that requests and answers spend on a slow link
	v := decide(o.r.Self, g.voters, g.answers, o.candidate.IsZero() || idle < f.t.CandidateGrace)
	if v == verdictCampaign && (g.overtaken() || f.awaitsPromisedLocked(g, now)) {
		v = verdictCandidate
	}
	if v == verdictCampaign && f.promisedLocked(o.r.Self, now) {
		v = verdictDefer
	}
	if v != verdictCandidate && v != verdictCampaign && v != verdictRestart {
		o.candidate = time.Time{}
	}
	switch v {
	case verdictLed:
		o.rounds, o.restarts, o.suspect = 0, 0, suspicion{}
		o.next = now.Add(time.Second)
		if g.answers[o.r.Self].state == stateLeader {
			f.forgetLocked(o)
		}
	case verdictCampaign:
		o.candidate = now
		o.next = now.Add(f.t.CandidateGrace / 4)
		o.r.votersTerm.Store(g.highestTerm())
		stand = true
	case verdictCandidate:
		if o.candidate.IsZero() {
			o.candidate = now
		}
		o.next = now.Add(f.t.RoundRetry)
		if saving {
			o.next = now.Add(f.t.CandidateGrace / 2)
		}
	case verdictDefer:
		o.next = now.Add(f.t.DeferFor)
	case verdictRestart:
		o.next = now.Add(f.t.RoundRetry << min(o.rounds, 3))
		// The limit grows, because older brokers and brokers that lack CPU time report no progress.
		if (defeated && o.restarts == 0) || idle >= f.t.CandidateStuck<<min(o.restarts, maxDoublings) {
			o.next = now.Add(f.t.RoundRetry)
			o.candidate = time.Time{}
			o.restarts++
			o.claims = false // two replicas that both claim to stand in would split every vote
			f.wg.Go(func() {
				f.log.Info("An election has made no progress, and starts over", "replica", o.r.Self.String())
				f.withdraw(o.r, g.term)
			})
		}
	default:
		o.next = now.Add(min(f.t.RoundRetry<<min(o.rounds, 8), maxRetry))
	}
	return stand
}

// allHaveVoted reports whether the local replica is a candidate whose term has reached every live voter. If it does not
// win then, the vote was split, for example with a candidate that has died since.
func (f *Driver) allHaveVoted(g *asked) bool {
	mine := g.answers[g.o.r.Self]
	return mine.state == stateCandidate && !slices.ContainsFunc(g.voters, func(v partition.Replica) bool {
		a, answered := g.answers[v]
		return a.term < mine.term && (answered || !f.gone(v.Node))
	})
}

func (g *asked) highestTerm() (term uint64) {
	for _, a := range g.answers {
		term = max(term, a.term)
	}
	return term
}

// overtaken reports whether another replica's election has reached the local replica, which outdates the answers.
func (g *asked) overtaken() bool {
	p, ra := g.o.r.group(), g.o.r.Raft()
	return p != nil && ra != nil && (p.SavingVote() || ra.CurrentTerm() != g.term)
}

// withdraw turns a candidate that cannot win in a term into a follower, because only a follower can be told to
// campaign. A stand-in keeps its proposals.
func (f *Driver) withdraw(r *Replica, term uint64) {
	if ra := r.Raft(); ra == nil || ra.State() != raft.Candidate {
		return
	}
	if err := f.net.RaiseTerm(r.Self.ID, term+1); err != nil {
		f.log.Debug("Ending a candidacy", "replica", r.Self.String(), "err", err)
	}
}

// electionState is Raft's state, except that a candidate counts as a follower until it has won the pre-vote. After a
// failed pre-vote it only waits for Raft's timer.
func electionState(p Group, ra *raft.Raft) raft.RaftState {
	if p.PreVoting() {
		return raft.Follower
	}
	return ra.State()
}

// answerFor returns the answer about a local replica. ok is false if it is not open, or sleeps.
func (f *Driver) answerFor(r *Replica) (answer, bool) {
	p := r.group()
	if p == nil {
		return answer{}, false
	}
	ra := p.Raft()
	if ra == nil {
		return answer{}, false
	}
	voters := Voters(ra)
	s := answer{term: ra.CurrentTerm(), leader: Leader(ra), voter: slices.Contains(voters, r.Self) && (p.Writable() || len(voters) == 1)}
	switch electionState(p, ra) {
	case raft.Follower:
		s.state = stateFollower
		if r.electing.Load() == ra {
			s.state, s.leader = stateCandidate, partition.Replica{} // it is about to become a candidate
		}
	case raft.Candidate:
		s.state = stateCandidate
	case raft.Leader:
		s.state = stateLeader
		s.leader = r.Self
	default:
		return answer{}, false
	}
	s.lastIndex, s.busy = ra.LastIndex(), p.SavingVote()
	s.lastTerm, _ = p.Term(s.lastIndex)
	s.lost = s.state != stateLeader && (s.leader == (partition.Replica{}) || f.gone(s.leader.Node))
	return s, true
}

// Answer responds to another broker's poll. If a local follower has also lost its leader and the asking replica is more
// up to date, the follower postpones its own election, so that the two do not split the vote.
func (f *Driver) Answer(payload []byte) ([]byte, error) {
	qs, err := decodeQuestions(payload)
	if err != nil {
		return nil, err
	}
	if f.OnPoll != nil {
		polls := make([]Poll, len(qs))
		for i, q := range qs {
			polls[i] = Poll{Replica: q.group, By: q.asker}
		}
		f.OnPoll(polls)
	}
	now := time.Now()
	out := make([]byte, 0, len(qs)*answerSize)
	for _, q := range qs {
		var s answer
		if r, ok := f.replicas.Get(q.group); ok {
			if s, ok = f.answerFor(r); ok && s.state != stateLeader {
				if s.leader == q.asker {
					s.lost = true // the known leader is the one asking, so it no longer leads
				}
				f.mu.Lock()
				mine := answer{lastTerm: s.lastTerm, lastIndex: s.lastIndex}
				asker := answer{lastTerm: q.last.term, lastIndex: q.last.index}
				if s.lost && (better(asker, mine) || !better(mine, asker) && q.before) {
					f.promiseLocked(q.group, q.asker, now)
				} else if s.lost {
					f.hurryLocked(f.orphans[q.group], now)
					f.advanceLocked(f.orphans[q.group], now.Add(f.t.RoundRetry)) // the asker waits for this replica
				}
				f.mu.Unlock()
			}
			s.busy = s.busy || r.Starting.Load()
		}
		out = s.encode(out)
	}
	return out, nil
}

func (f *Driver) promisedLocked(self partition.Replica, now time.Time) bool {
	p, ok := f.promises[self.ID]
	return ok && now.Before(p.until)
}

// awaitsPromisedLocked reports whether a better replica has polled this one lately, but has not answered yet. It may be
// winning an election over a slow link.
func (f *Driver) awaitsPromisedLocked(g *asked, now time.Time) bool {
	p, ok := f.promises[g.o.r.Self.ID]
	_, answered := g.answers[p.to]
	return ok && !answered && slices.Contains(g.voters, p.to) && !f.gone(p.to.Node) &&
		now.Before(p.until.Add(f.t.CandidateStuck))
}

// promiseLocked postpones a replica's election in favor of another replica. It does nothing if the previous
// postponement is still in effect or has only just expired, because a replica that can never win must not block this
// one forever.
func (f *Driver) promiseLocked(group uint64, to partition.Replica, now time.Time) {
	if p, ok := f.promises[group]; ok && now.Before(p.until.Add(f.t.DeferFor)) {
		return
	}
	f.promises[group] = promise{to: to, until: now.Add(f.t.DeferFor)}
}

// promise keeps a replica from starting an election for a while, in favor of a more up-to-date replica.
type promise struct {
	to    partition.Replica
	until time.Time
}
