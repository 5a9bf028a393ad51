package partition

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// raftEngine is the engine of a partition that Raft replicates. It has no state of its own: it keeps the operations
// that need Raft or files out of the reach of in-memory partitions. Its method submit is in submit.go.
type raftEngine struct{ p *Partition }

func (e raftEngine) verifyLeader(ctx context.Context) error {
	p := e.p
	epoch, err := p.serving()
	if err != nil {
		return err
	}
	r := p.verify.joinRound()
	for ; r == nil; r = p.verify.joinRound() {
		again, err := p.sleep.verifyStandIn(ctx)
		if err == nil && (p.life.isClosing() || !p.LeadsSince(epoch)) {
			err = ErrNotLeader
		}
		if err != nil || !again {
			return err
		}
	}
	if err := p.verify.awaitRound(ctx, r); err != nil {
		return err
	}
	if r.err != nil {
		return fmt.Errorf("%w: %w", ErrNotLeader, r.err)
	}
	if !p.LeadsSince(epoch) {
		return ErrNotLeader
	}
	return nil
}

func (e raftEngine) status() Status {
	p := e.p
	s := Status{
		Term: p.currentTerm(), Epoch: -1, FirstIndex: p.log.FirstIndex(), LastIndex: p.log.LastIndex(),
		CommitIndex: p.group.Committed(), LogStart: p.LogStart(), HighWatermark: p.HighWatermark(),
		LastStable: p.LastStableOffset(), LogEnd: p.log.NextOffset(), Size: p.log.Size(),
		LocalStart: p.LocalStart(), TieredEnd: p.tier.list.Load().end(),
	}
	s.LastTerm, _ = p.log.Term(s.LastIndex)
	s.Voters, s.Learners = p.members()
	s.Epoch, s.Serving = p.Leading()
	r := p.group.Raft()
	s.Asleep = r == nil || p.sleep.Asleep()
	switch {
	case s.Asleep && s.Serving:
		s.State, s.Leader, s.InSync = "leader", p.o.Self, p.followers.inSyncVoters(s.Voters)
	case s.Asleep:
		s.State = "follower"
	default:
		e.addRaftStatus(&s, r)
	}
	if err := p.life.failed(); err != nil {
		s.State, s.Err = "damaged", err.Error()
	}
	if p.life.isClosing() {
		s.State = "closed"
	}
	return s
}

func (e raftEngine) summary() Summary {
	p := e.p
	b := Summary{Size: p.log.Size()}
	_, b.Leading = p.Leading()
	if b.Leading && !p.sleep.Asleep() {
		committed := p.group.Committed() // read before LastIndex; the commit index only grows
		b.Uncommitted = max(p.log.LastIndex(), committed) - committed
	}
	return b
}

func (e raftEngine) configuration() raft.Configuration {
	p := e.p
	if r := p.group.Raft(); r != nil {
		return r.GetConfiguration().Configuration()
	}
	return p.sleep.point.Load().configuration()
}

func (e raftEngine) members() (voters, learners []Replica) {
	p := e.p
	r := p.group.Raft()
	if r == nil {
		return slices.Clone(p.sleep.point.Load().Voters), nil
	}
	return split(r.GetConfiguration().Configuration())
}

func (e raftEngine) checkpoints() (indexes []uint64) {
	p := e.p
	first, applied := p.log.FirstIndex(), p.applied.Load()
	if first <= 1 {
		indexes = append(indexes, 0)
	}
	for _, i := range p.checkpoints.indexes() {
		if i > 0 && i+1 >= first && i <= applied {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func (e raftEngine) close(closeLog func() error) error {
	p := e.p
	if p.life.stopping.Swap(true) {
		<-p.life.closed
		return nil
	}
	close(p.life.closing)
	p.watches.mark()
	// This waits for a running Start. Later calls of Start see that the replica is closing.
	p.sleep.whileAsleep(func() { p.setLeaderTerm(0) })
	p.life.loop.Wait()
	p.wakeup.timer.Stop()
	p.compactor.running.Lock() // waits for a running compaction
	defer p.compactor.running.Unlock()
	if g := p.group.running.Load(); g != nil {
		g.stop()
	}
	p.applier.lock() // keeps captureIdle from starting goroutines during the wait
	p.life.bg.Wait()
	p.applier.unlock()
	p.notifyChanged()
	err := closeLog()
	close(p.life.closed)
	return err
}

// addRaftStatus fills in the role and the leader of a running replica.
func (e raftEngine) addRaftStatus(s *Status, r *raft.Raft) {
	_, id := r.LeaderWithID()
	s.Leader, _ = ParseReplica(string(id))
	switch r.State() {
	case raft.Leader:
		s.State = "leader"
		s.InSync = e.p.followers.inSyncVoters(s.Voters)
	case raft.Candidate:
		s.State = "candidate"
	case raft.Follower:
		s.State = "follower"
	default:
		s.State = "closed"
	}
	if s.State != "leader" {
		s.LastContact = never
		if t := r.LastContact(); !t.IsZero() {
			s.LastContact = time.Since(t)
		}
	}
}

func (e raftEngine) ledgerAt(index uint64) ([]byte, error) {
	c, _, err := readCheckpoint(e.p.o.FS, e.p.o.Dir, index, checkpointSuffix)
	if err != nil {
		return nil, err
	}
	return c.machine, nil
}

func (e raftEngine) retain(ctx context.Context) (bool, error) { return e.p.retention.retain(ctx) }

func (e raftEngine) durable() bool { return true }
