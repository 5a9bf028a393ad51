package moves

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// The replication throttle (KIP-73) limits the traffic to out-of-sync replicas that are listed in the topic's settings.
// For each chunk, the leader takes tokens from its own broker's bucket, and requests tokens from the receiving broker's
// bucket. A replica that replaces one on a broker that is down is throttled without any list, by a third bucket on
// the leader's broker.

// Throttler holds a broker's buckets.
type Throttler struct {
	Env

	leader, follower, heal bucket
}

// NewThrottler returns a Throttler whose rates follow the broker's settings.
func NewThrottler(env Env) *Throttler {
	return &Throttler{
		Env:      env,
		leader:   bucket{rate: func() int64 { return env.Metadata.Config().LeaderThrottledRate() }},
		follower: bucket{rate: func() int64 { return env.Metadata.Config().FollowerThrottledRate() }},
		heal:     bucket{rate: func() int64 { return env.Metadata.Config().HealBytesPerSecond() }},
	}
}

// Granted returns how many bytes each bucket has granted.
func (th *Throttler) Granted() (leader, follower uint64) {
	return th.leader.given.Load(), th.follower.given.Load()
}

const (
	maxThrottleStep = 1 << 20
	minThrottleStep = 4 << 10
	// throttleAhead is how far in advance tokens may be reserved. Within that time, callers are served in order.
	throttleAhead = time.Second
	// throttlePause is the longest wait before tokens are requested again, so that a new rate takes effect quickly.
	throttlePause = time.Second
	// throttleCallTimeout limits a request for the other broker's tokens.
	throttleCallTimeout = 2 * time.Second
)

// bucket is a token bucket of bytes whose rate may change at any time. It holds half a second's worth.
type bucket struct {
	rate  func() int64 // bytes per second; math.MaxInt64: no limit
	given atomic.Uint64

	mu    sync.Mutex // guards the fields below
	lim   *rate.Limiter
	limit int64
}

// stepOf returns the largest number of bytes to request at once: an eighth of a second at the given rate.
func stepOf(perSecond int64) int {
	return int(min(max(perSecond/8, minThrottleStep), maxThrottleStep))
}

// take grants up to n bytes, which may be sent after the returned delay. If it grants no bytes, the caller should retry
// after that delay.
func (b *bucket) take(n int) (given int, wait time.Duration) {
	perSecond := b.rate()
	if perSecond == 0 {
		return 0, throttlePause
	}
	if perSecond < math.MaxInt64 {
		n = min(n, stepOf(perSecond))
		var ok bool
		if wait, ok = b.reserve(perSecond, n); !ok {
			return 0, throttlePause
		}
	}
	b.given.Add(uint64(n))
	return n, wait
}

// admit returns true when n bytes may be sent. It returns false at once unless they are granted in one step.
func (b *bucket) admit(ctx context.Context, n int) bool {
	if n > stepOf(b.rate()) {
		return false
	}
	given, wait := b.take(n)
	return given == n && retry.Sleep(ctx, wait) == nil
}

// reserve reserves n bytes if they are available within throttleAhead. Reservations are serialized, because a cancelled
// reservation returns all its tokens only if no later reservation exists.
func (b *bucket) reserve(perSecond int64, n int) (wait time.Duration, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	r := b.limiter(perSecond, now).ReserveN(now, n)
	if wait = r.DelayFrom(now); !r.OK() || wait > throttleAhead {
		r.CancelAt(now)
		return 0, false
	}
	return wait, true
}

// limiter returns the limiter, adjusted to the current rate. The caller holds b.mu.
func (b *bucket) limiter(perSecond int64, now time.Time) *rate.Limiter {
	burst := int(min(max(perSecond/2, int64(stepOf(perSecond))), math.MaxInt32))
	switch {
	case b.lim == nil:
		b.lim = rate.NewLimiter(rate.Limit(perSecond), burst)
	case b.limit != perSecond:
		b.lim.SetLimitAt(now, rate.Limit(perSecond))
		b.lim.SetBurstAt(now, burst)
	}
	b.limit = perSecond
	return b.lim
}

// AnswerThrottle grants a leader bytes from this broker's follower bucket.
//
//	request:  bytes uvarint
//	response: bytes granted uvarint | nanoseconds to wait uvarint
func (th *Throttler) AnswerThrottle(payload []byte) ([]byte, error) {
	r := wire.Reader{Rest: payload}
	bytes := r.Uvarint()
	if r.Bad || bytes > maxThrottleStep {
		return nil, wire.ErrMalformed
	}
	given, wait := th.follower.take(int(bytes))
	return binary.AppendUvarint(binary.AppendUvarint(nil, uint64(given)), uint64(wait)), nil
}

// throttle paces the replication from a local leader to one follower. It implements transport.Throttle.
type throttle struct {
	*Throttler
	r   *replica.Local
	cfg func() config.Topic
	c   transport.Copying
	// The fields own and theirs count the bytes of the current chunk that the leader's bucket and the follower's bucket
	// have granted so far.
	own, theirs int
	// awaitsRoom is true until the follower's disk has had room for the rest of its copy.
	awaitsRoom bool
}

var errDeposed = errors.New("cluster: the sending replica is no longer the leader")

// ThrottleOf returns the throttle for a follower, or nil if it is neither throttled nor short of disk space.
func (th *Throttler) ThrottleOf(r *replica.Local, cfg func() config.Topic, c transport.Copying) transport.Throttle {
	t := &throttle{Throttler: th, r: r, cfg: cfg, c: c}
	t.awaitsRoom = t.lacksRoom()
	byLeader, byFollower := t.sides()
	if t.awaitsRoom || ((byLeader || byFollower) && t.behind()) {
		return t
	}
	return nil
}

// lacksRoom reports whether the follower is the target of a move whose remaining bytes do not fit on its disk. Copying
// them would make that broker reject the records of all its partitions. A replica that is rebuilt in place is exempt.
func (t *throttle) lacksRoom() bool {
	_, mp, ok := t.Metadata.Image().Lookup(t.r.Key.Topic, t.r.Key.Partition)
	if !ok || mp.Reassign == nil {
		return false
	}
	if !slices.Contains(mp.Reassign.Adding, t.c.Replica) || slices.Contains(mp.Reassign.Before, t.c.Node) {
		return false
	}

	// The exact backlog needs a read of the index, so first try the size of the whole log.
	p, disk := t.r.Partition(), t.Peers.Disk(t.c.Node)
	if p == nil || disk.Fits(p.Summary().Size) || !t.isLearner(p) {
		return false
	}
	lacks, err := p.SizeFrom(t.c.Next)
	return err == nil && !disk.Fits(lacks)
}

// sides reports which of the two buckets apply.
func (t *throttle) sides() (byLeader, byFollower bool) {
	byLeader, byFollower = t.throttledSides(t.cfg(), t.r.Key.Partition, t.c.Node)
	return byLeader || t.heals(), byFollower
}

// heals reports whether the follower replaces a replica on a broker that is down, and no operator has throttled it.
func (t *throttle) heals() bool {
	if !replacesAbsent(t.Metadata.Image(), t.r.Key, t.c.Replica) {
		return false
	}
	byLeader, byFollower := t.throttledSides(t.cfg(), t.r.Key.Partition, t.c.Node)
	return !byLeader && !byFollower
}

// sending returns the bucket on the leader's side.
func (t *throttle) sending() *bucket {
	if t.heals() {
		return &t.heal
	}
	return &t.leader
}

// throttledSides reports which of a topic's lists throttle a copy of a partition from this broker to a follower.
func (e *Env) throttledSides(c config.Topic, part, follower int32) (byLeader, byFollower bool) {
	return c.LeaderThrottled.Has(part, e.Self), c.FollowerThrottled.Has(part, follower)
}

// A voter within these limits is not throttled. A busy leader can have this much data in flight, and right after an
// election no follower is known to be in sync.
const (
	exemptEntries = 512
	exemptBytes   = 64 << 20
)

// isLearner reports whether the follower has no vote yet.
func (t *throttle) isLearner(p *partition.Partition) bool {
	return !slices.Contains(p.Group().Voters(), partition.Replica{Node: t.c.Node, ID: t.c.Replica})
}

// behind reports whether the follower may be throttled: it is out of sync, and commits do not depend on it.
func (t *throttle) behind() bool {
	p := t.r.Partition()
	if p == nil {
		return false
	}

	// The time since a learner has caught up says nothing about what it lacks. It catches up with the start of its
	// move when it has copied the log of that time, or when retention has deleted that log.
	if t.isLearner(p) {
		return true
	}

	if _, last, ok := t.r.Progress(t.c.Replica); ok && !last.IsZero() &&
		time.Since(last) <= t.Metadata.Config().ReplicaLagTimeMax() {
		return false
	}
	if t.c.Lacks <= exemptEntries {
		if bytes, err := p.SizeFrom(t.c.Next); err != nil || bytes <= exemptBytes {
			return false
		}
	}
	s := p.Status()
	return len(s.InSync) > len(s.Voters)/2
}

// Step implements transport.Throttle.
func (t *throttle) Step() int { return stepOf(t.sending().rate()) }

// Take implements transport.Throttle.
func (t *throttle) Take(ctx context.Context, n int) (wait time.Duration, ok bool, err error) {
	if ra := t.r.Raft(); ra == nil || ra.State() != raft.Leader || ra.CurrentTerm() != t.c.Term {
		return 0, false, errDeposed
	}

	// The room is checked only before the first chunk, because t.c.Next does not advance within a request.
	t.awaitsRoom = t.awaitsRoom && t.lacksRoom()
	if t.awaitsRoom {
		return throttlePause, false, nil
	}

	byLeader, byFollower := t.sides()
	if !t.behind() {
		byLeader, byFollower = false, false
	}
	if byLeader && t.own < n {
		given, w := t.sending().take(n - t.own)
		t.own, wait = t.own+given, w
	}
	if byFollower && t.theirs < n {
		given, w, err := t.ask(ctx, n-t.theirs)
		if err != nil {
			return 0, false, err
		}
		t.theirs, wait = t.theirs+given, max(wait, w)
	}
	if byLeader && t.own < n || byFollower && t.theirs < n {
		return wait, false, nil
	}
	t.own, t.theirs = 0, 0
	return wait, true, nil
}

// ask requests bytes from the follower's bucket.
func (t *throttle) ask(ctx context.Context, n int) (given int, wait time.Duration, err error) {
	cctx, cancel := context.WithTimeout(ctx, throttleCallTimeout)
	defer cancel()
	b, err := t.Peers.Call(cctx, t.c.Node, wire.KindThrottle, binary.AppendUvarint(nil, uint64(n)))
	switch {
	case ctx.Err() != nil:
		return 0, 0, ctx.Err()
	case err != nil: // the broker may be busy, so retry later
		t.Log.Debug("Requesting throttle tokens", "peer", t.c.Node, "err", err)
		return 0, throttlePause, nil
	}
	r := wire.Reader{Rest: b}
	given, wait = int(r.Uvarint()), time.Duration(r.Uvarint())
	if r.Bad || given < 0 || given > n || wait < 0 || wait > time.Minute {
		return 0, 0, wire.ErrMalformed
	}
	return given, wait, nil
}
