package partition

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/segment"
)

// A sleeping group can change its voters without starting Raft (docs/design/reassignment.md). This file has one
// replica's part in that. The replica stores what it would store for an elected leader: a vote, and one configuration
// for each step. It can therefore wake or crash at any moment, and Raft continues from its files.

// VoterChange describes one change of the voters of a sleeping group. It is immutable.
type VoterChange struct {
	From   *SleepPoint
	Term   uint64 // in which the configurations are logged
	Leader int32  // the broker that directs the change
	// Steps has the voters of each configuration. Each differs from the one before by at most one replica.
	Steps [][]Replica
}

// End returns the point at which the group sleeps after the change.
func (c *VoterChange) End() *SleepPoint {
	end := UnwrittenPoint(c.Steps[len(c.Steps)-1])
	end.Term, end.Index, end.Leader = c.Term, c.From.Index+uint64(len(c.Steps)), c.Leader
	return end
}

// Check returns an error unless the change is one that Raft could have made (rule L9).
func (c *VoterChange) Check() error {
	if c == nil || c.From == nil || c.Term <= c.From.Term || c.Term > math.MaxInt32 || len(c.Steps) == 0 {
		return errors.New("partition: the change of voters is malformed")
	}
	before := c.From.Voters
	for _, voters := range c.Steps {
		if len(voters) == 0 || len(voters) > maxSleepVoters || missing(before, voters)+missing(voters, before) > 1 {
			return fmt.Errorf("partition: the voters cannot change from %v to %v in one step", before, voters)
		}
		before = voters
	}
	return nil
}

// missing counts the replicas of a that are not in b.
func missing(a, b []Replica) (n int) {
	for _, r := range a {
		if !slices.Contains(b, r) {
			n++
		}
	}
	return n
}

// ballot is a replica's vote for a VoterChange.
type ballot struct {
	*VoterChange
	patience context.Context // see awaitChange
	giveUp   context.CancelFunc
}

// ErrLeftPoint means that a replica cannot take part in a VoterChange, because it does not sleep where it should.
var ErrLeftPoint = errors.New("partition: the replica has left the point at which its group slept")

// Changing reports whether the replica has voted for a change that is not complete. It has then left the term of its
// sleep point, and must wake if the change is abandoned.
func (s *Sleep) Changing() bool { return s.ballot.Load() != nil }

// CanVote returns nil if the replica would vote for a change now. It does not block.
func (s *Sleep) CanVote(c *VoterChange) error {
	at := s.Point()
	switch {
	case s.life.isClosing():
		return ErrClosed
	case s.life.failed() != nil:
		return ErrStorage
	case at == nil || at.Term != c.From.Term || s.Changing() || s.o.Overruled.Load():
		return ErrLeftPoint // rule L8
	case !s.Unwritten() && !s.endsAt(c.From):
		return ErrLeftPoint
	}
	return nil
}

// Vote durably gives the replica's vote in the term of a change to that change (rule L8).
func (s *Sleep) Vote(c *VoterChange) error {
	s.transition.Lock()
	defer s.transition.Unlock()
	if err := s.CanVote(c); err != nil {
		return err
	}
	b := &ballot{VoterChange: c}
	b.patience, b.giveUp = context.WithTimeout(context.Background(), s.o.Timing.Lease/2)
	s.ballot.Store(b)
	if err := s.ensureFiles(); err != nil {
		return s.failChange(err)
	}

	// From here on the saved sleep point is obsolete. No replica has the candidate's name, so Raft grants no further
	// vote in this term.
	votes := s.o.Votes
	if err := votes.SetUint64([]byte(keyCurrentTerm), c.Term); err != nil {
		return s.failChange(err)
	}
	if err := votes.SetUint64([]byte(keyLastVoteTerm), c.Term); err != nil {
		return s.failChange(err)
	}
	return s.failChange(votes.Set([]byte(keyLastVoteCand), fmt.Appendf(nil, "change by %d", c.Leader)))
}

// StoreStep durably appends one configuration of the change for which the replica has voted.
func (s *Sleep) StoreStep(term uint64, step int) error {
	s.transition.Lock()
	defer s.transition.Unlock()
	b := s.ballotIn(term)
	if b == nil || step < 0 || step >= len(b.Steps) || s.log.LastIndex() != b.From.Index+uint64(step) {
		return ErrLeftPoint
	}
	return s.replica.appendDurably(segment.NewEntry{
		Index: s.log.LastIndex() + 1, Term: term, Type: segment.Configuration, Data: encodeVoters(b.Steps[step]),
	})
}

// FinishChange is called when all steps are committed. The replica then sleeps at the end of the change.
func (s *Sleep) FinishChange(term uint64) error {
	s.transition.Lock()
	defer s.transition.Unlock()
	b := s.ballotIn(term)
	if b == nil || !s.endsAt(b.End()) {
		return ErrLeftPoint
	}
	end := b.End()
	if err := s.replica.rest(end); err != nil {
		return s.failChange(err)
	}

	// No record was logged, so a stand-in's leadership continues.
	s.noteSleep(end)
	s.point.Store(end)
	if s.standsIn() {
		s.replica.standInAt(end)
	}
	s.endBallot()
	s.replica.notifyChanged()
	return nil
}

// AbandonChange tells a stand-in not to wait for the end of its change. It does not block.
func (s *Sleep) AbandonChange() {
	if b := s.ballot.Load(); b != nil {
		b.giveUp()
	}
}

// ballotIn returns the replica's vote in a term, if it still follows that change. transition must be held.
func (s *Sleep) ballotIn(term uint64) *ballot {
	b := s.ballot.Load()
	if b == nil || b.Term != term || s.life.isClosing() || s.life.failed() != nil {
		return nil
	}
	return b
}

// endBallot ends the replica's part in a change. transition must be held.
func (s *Sleep) endBallot() {
	if b := s.ballot.Swap(nil); b != nil {
		b.giveUp()
	}
}

// failChange stops the replica if err is not nil, and returns err.
func (s *Sleep) failChange(err error) error {
	if err != nil {
		s.life.failStop(fmt.Errorf("change the voters: %w", err))
	}
	return err
}

// awaitChange waits a moment for the end of a change, and reports whether there is none afterwards. A stand-in that
// woke during a change would lose its leadership, because its log has grown.
func (s *Sleep) awaitChange() bool {
	b := s.ballot.Load()
	if b == nil {
		return true
	}
	select {
	case <-b.patience.Done():
	case <-s.life.closing:
	}
	return s.ballot.Load() != b
}
