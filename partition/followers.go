package partition

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/work"
)

// Followers is what a leader knows about the progress of the other replicas.
type Followers struct {
	*env
	replica replicaView
	group   *Group

	cache    inSyncCache
	presumed atomic.Pointer[presumption] // nil unless the current leadership includes a sleep
	rejoined sync.Map                    // by Replica, the end of the last stop after which it has caught up
}

// presumption is what a leader assumes about followers that have not answered since the group slept.
type presumption struct {
	at    *SleepPoint
	until time.Time // when the sleep ended; zero while it lasts
}

// ReplicaBacklog is the amount of the leader's log that another replica does not have.
type ReplicaBacklog struct {
	Replica Replica
	Bytes   int64 // measured in the leader's files; the whole log if the replica has not answered
}

// inSyncCache saves each append from checking every follower.
type inSyncCache struct {
	mu    sync.Mutex
	at    time.Time
	count int
}

const inSyncFor = 50 * time.Millisecond

// InSync returns the leader and the voters whose lag is within replica.lag.time.max.ms. A voter whose broker has
// announced its stop is left out until it has caught up again. Call it only on the leader.
func (fs *Followers) InSync() []Replica {
	voters, _ := fs.replica.members()
	return fs.inSyncVoters(voters)
}

func (fs *Followers) inSyncVoters(voters []Replica) []Replica {
	return slices.DeleteFunc(fs.recentVoters(voters), fs.stopped)
}

// stopped reports whether a follower has not caught up since the end of its broker's last announced stop.
func (fs *Followers) stopped(v Replica) bool {
	if v == fs.o.Self || fs.o.StopEnd == nil || fs.o.ReplicaLag == nil {
		return false
	}
	end := fs.o.StopEnd(v.Node)
	if end.IsZero() {
		return false
	}
	back := time.Since(end)
	if back < 0 {
		return true
	}
	if seen, ok := fs.rejoined.Load(v); ok && seen == end {
		return false
	}

	// A follower that has missed nothing need not answer first. An idle leader would not ask it for some seconds.
	// That is remembered, because the next write is committed before the follower answers.
	if lag, match, _ := fs.lag(v); lag > back && match < fs.replica.Applied() {
		return true
	}
	fs.rejoined.Store(v, end)
	return false
}

// recentCount returns how many voters are in sync, or would be without an announced stop.
func (fs *Followers) recentCount() int {
	voters, _ := fs.replica.members()
	return len(fs.recentVoters(voters))
}

// recentVoters returns this replica and the voters whose lag is within replica.lag.time.max.ms.
func (fs *Followers) recentVoters(voters []Replica) []Replica {
	var in []Replica
	for _, v := range voters {
		if v == fs.o.Self || fs.o.ReplicaLag == nil {
			in = append(in, v)
			continue
		}
		if lag, _, ok := fs.lag(v); ok && lag <= fs.o.ReplicaLagMax {
			in = append(in, v)
		}
	}
	return in
}

func (fs *Followers) inSyncCount() int {
	c := &fs.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if !c.at.IsZero() && now.Sub(c.at) <= inSyncFor {
		return c.count
	}
	voters, _ := fs.replica.members()
	c.count, c.at = len(fs.inSyncVoters(voters)), time.Time{}
	if c.count == len(voters) { // only a complete ISR is cached
		c.at = now
	}
	return c.count
}

// replicasWith counts the voters that have the entry, including this replica.
func (fs *Followers) replicasWith(index uint64) int {
	voters, _ := fs.replica.members()
	n := 0
	for _, v := range voters {
		if v == fs.o.Self || fs.o.ReplicaLag == nil {
			n++
			continue
		}
		if _, match, ok := fs.lag(v); ok && match >= index {
			n++
		}
	}
	return n
}

// matchIndex returns the index up to which another replica's log is known to match this one.
func (fs *Followers) matchIndex(r Replica) (match uint64) {
	if fs.o.ReplicaLag != nil {
		_, match, _ = fs.lag(r)
	}
	return match
}

// lag is Options.ReplicaLag, extended to the time in which the followers of a sleeping group send nothing. A
// follower that was in sync counts as caught up until the end of the sleep, unless it is down or has failed.
func (fs *Followers) lag(r Replica) (lag time.Duration, match uint64, ok bool) {
	lag, match, ok = fs.o.ReplicaLag(r)
	if ok {
		return lag, match, true
	}
	pr := fs.presumed.Load()
	if pr == nil || !pr.at.IsInSync(r) || !fs.o.Host.Alive(r) || fs.o.Host.Failed(r) {
		return lag, match, false
	}
	if !pr.until.IsZero() {
		lag = time.Since(pr.until)
	}
	return lag, max(match, pr.at.Index), true
}

// PresumedInSync reports whether a follower that has not answered since the group slept is assumed to be in sync.
func (fs *Followers) PresumedInSync(r Replica) bool {
	if fs.presumed.Load() == nil {
		return false
	}
	if _, _, answered := fs.o.ReplicaLag(r); answered {
		return false
	}
	lag, _, ok := fs.lag(r)
	return ok && lag <= fs.o.ReplicaLagMax
}

// Backlogs returns, on the serving leader, how many bytes remain to be sent to each other replica. The figure
// stays accurate under retention and compaction.
func (fs *Followers) Backlogs() ([]ReplicaBacklog, error) {
	if _, err := fs.replica.serving(); err != nil {
		return nil, err
	}
	voters, learners := fs.replica.members()
	var out []ReplicaBacklog
	for _, r := range slices.Concat(voters, learners) {
		if r == fs.o.Self {
			continue
		}
		bytes, err := fs.log.SizeFrom(fs.matchIndex(r) + 1)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrStorage, err)
		}
		out = append(out, ReplicaBacklog{r, bytes})
	}
	return out, nil
}

// failing is resender.failing for the running Raft instance.
func (fs *Followers) failing(follower Replica) *failingFollower {
	if g := fs.group.running.Load(); g != nil {
		return g.trans.failing(follower)
	}
	return nil
}

// rejectsForSpace reports whether a follower has said that it will not catch up until it has disk space.
func (fs *Followers) rejectsForSpace(follower Replica) bool {
	f := fs.failing(follower)
	return f != nil && f.full.Load()
}

// AnswerLag handles the report of a follower that has rejected records. It returns the zero Backlog if this replica is
// not Raft's leader. A leader that does not serve yet answers too, because it may need this follower to begin.
func (fs *Followers) AnswerLag(lag Lag) Backlog {
	r := fs.group.Raft()
	if r == nil || r.State() != raft.Leader {
		return Backlog{}
	}
	if f := fs.failing(lag.Follower); f != nil {
		f.full.Store(!lag.Accepts)
		if lag.Accepts {
			work.Signal(f.ready)
		}
	}
	last := fs.log.LastIndex()
	bytes, err := fs.log.SizeFrom(min(lag.Last, last) + 1)
	if err != nil {
		return Backlog{}
	}
	return Backlog{Committed: fs.group.Committed(), Last: last, Bytes: bytes}
}

// transferTarget checks that r is another voter. If r is zero, it chooses the voter with the highest match index.
func (fs *Followers) transferTarget(r Replica) (Replica, error) {
	voters, _ := fs.replica.members()
	voters = slices.DeleteFunc(voters, func(v Replica) bool { return v == fs.o.Self })
	switch {
	case slices.Contains(voters, r):
		return r, nil
	case r != Replica{}:
		return Replica{}, fmt.Errorf("partition: cannot transfer the leadership to %s: it is not another voter", r)
	case len(voters) == 0:
		return Replica{}, errors.New("partition: there is no other voter")
	}
	return slices.MaxFunc(voters, func(a, b Replica) int { return cmp.Compare(fs.matchIndex(a), fs.matchIndex(b)) }), nil
}

// reaches reports whether a log that matches this one up to index contains all records below offset.
func (fs *Followers) reaches(index uint64, offset int64) bool {
	if index >= fs.replica.Applied() {
		return true // the other replica has every committed entry
	}
	e, err := fs.log.Entry(index)
	return err == nil && e.NextOffset >= offset
}

// minInSync returns min.insync.replicas, capped at the replication factor as in Kafka. The number of voters alone must
// not lower it, because a repair or a recovery removes voters. It does raise the cap, because the metadata may be old.
func (fs *Followers) minInSync() int {
	least := fs.o.Config().MinInsyncReplicas
	if least <= 1 || fs.o.ReplicationFactor == nil {
		return least
	}
	if factor := fs.o.ReplicationFactor(); factor > 0 && factor < least {
		voters, _ := fs.replica.members()
		return min(least, max(factor, len(voters)))
	}
	return least
}
