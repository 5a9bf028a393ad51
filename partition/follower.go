package partition

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/segment"
)

// Consumers may fetch from a follower (KIP-392), because everything that it has applied is committed. A follower never
// reports an offset beyond its log as out of range: the leader may have it.

var (
	// ErrNotServing means that the follower has no leader, or is still catching up after its log was replaced.
	ErrNotServing = errors.New("partition: follower does not serve readers")
	// ErrOffsetNotAvailable means that the follower's log does not reach the offset yet.
	ErrOffsetNotAvailable = errors.New("partition: offset not available on this follower yet")
)

// ReadReplica is a follower that can serve a fetch at a given offset.
type ReadReplica struct {
	Replica Replica
	Match   uint64 // index up to which its log is known to equal the leader's
}

// ReadReplicas returns the partition's offsets, and the in-sync followers that have all committed records below offset.
// The list is empty unless this replica is the serving leader in the given epoch and offset is in range. Epoch -1
// matches any epoch.
func (p *Partition) ReadReplicas(offset int64, epoch int32) (ReadResult, []ReadReplica) {
	_, err := p.CheckEpoch(epoch)
	res := p.offsets()
	if err != nil || offset < res.LogStartOffset || offset > res.HighWatermark || p.o.ReplicaLag == nil {
		return res, nil
	}
	var out []ReadReplica
	for _, r := range p.followers.InSync() {
		if r == p.o.Self {
			continue
		}
		if _, match, ok := p.followers.lag(r); ok && p.followers.reaches(match, offset) {
			out = append(out, ReadReplica{r, match})
		}
	}
	return res, out
}

// followerState is a consistent view of what a follower has applied.
type followerState struct {
	offsets ReadResult
	resets  uint64
}

// follows reports whether this replica has a leader, or sleeps and is not the stand-in.
func (p *Partition) follows() bool {
	r := p.group.Raft()
	if r == nil || p.sleep.Asleep() {
		return p.sleep.Asleep() && !p.sleep.standsIn()
	}
	leader, _ := r.LeaderWithID()
	return r.State() == raft.Follower && leader != ""
}

// followerView returns the offsets that this follower may serve, or ErrNotServing.
func (p *Partition) followerView() (followerState, error) {
	if err := p.life.failed(); err != nil {
		return followerState{}, fmt.Errorf("%w: %w", ErrNotServing, err)
	}
	if p.life.isClosing() || !p.follows() {
		return followerState{}, ErrNotServing
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	hw, start := p.hw.Load(), p.LogStart()
	if p.state.next < hw || p.group.restarting() {
		// The log was wiped and is catching up. Until it has, the open and aborted transactions are not known.
		return followerState{}, ErrNotServing
	}
	// Compute the last stable offset from the applied state, because p.stable may be older.
	stable := p.producers.stableAt(hw, start)
	offsets := ReadResult{HighWatermark: hw, LastStableOffset: stable, LogStartOffset: start}
	return followerState{offsets, p.state.resets}, nil
}

// ReadFollower is Read on a follower. It returns committed batches below the follower's high watermark, or with
// ReadCommitted below its last stable offset. The caller checks the leader epoch and that the replica is in sync.
// LastFetchedEpoch is ignored.
//
// ErrNotServing means that the client should ask the leader. An offset below the log start gives ErrOffsetOutOfRange,
// which is safe because only a committed command moves the log start. An offset beyond the follower's log gives
// ErrOffsetNotAvailable. An offset between the high watermark and the end of the log gives an empty result.
func (p *Partition) ReadFollower(r ReadRequest) (ReadResult, error) {
	f, err := p.followerView()
	if err != nil {
		return ReadResult{}, err
	}
	p.log.NoteReader()
	res := f.offsets
	switch {
	case r.Offset < res.LogStartOffset && p.tier.mayLackObjects(r.Offset):
		return ReadResult{}, ErrNotServing
	case r.Offset < res.LogStartOffset:
		return res, ErrOffsetOutOfRange
	case r.Offset > p.log.NextOffset():
		return res, ErrOffsetNotAvailable
	}
	limit := res.HighWatermark
	if r.ReadCommitted {
		limit = res.LastStableOffset
	}
	if r.Offset >= limit {
		return res, nil
	}
	out, err := p.reader.readConsistent(r, res, limit)
	// If the log was replaced during the read, neither the ranges nor the aborted transactions can be trusted.
	if again, ferr := p.followerView(); ferr != nil || again.resets != f.resets || errors.Is(err, segment.ErrNotFound) {
		out.Release()
		return ReadResult{}, ErrNotServing
	}
	return out, err
}
