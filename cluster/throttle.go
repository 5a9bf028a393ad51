package cluster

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

	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
)

// The replication throttle (KIP-73): what goes to replicas that are named by the topic's settings, and are not in sync, is paced
// on both sides. A leader takes each step's bytes from its own bucket, and from that of the broker which gets them, by a call.

// throttler holds a broker's two buckets.
type throttler struct {
	local
	node clusterClient

	leader, follower bucket
}

const (
	maxThrottleStep = 1 << 20
	minThrottleStep = 4 << 10
	// throttleAhead is how far ahead of their time bytes are given out: who comes first in that time goes first.
	throttleAhead = time.Second
	// throttlePause is the longest wait before a step is asked for again: so a new rate counts at once.
	throttlePause = time.Second
	// throttleCallTimeout is how long the other broker has to answer.
	throttleCallTimeout = 2 * time.Second
)

// bucket is a token bucket of bytes whose rate may change at any time. It holds half a second's worth.
type bucket struct {
	rate  func() int64 // bytes per second; math.MaxInt64: no limit
	given atomic.Uint64

	mu    sync.Mutex
	lim   *rate.Limiter
	limit int64
}

// stepOf a rate is how many bytes to ask for at once, at most: an eighth of a second's worth.
func stepOf(perSecond int64) int {
	return int(min(max(perSecond/8, minThrottleStep), maxThrottleStep))
}

// take gives some of n bytes, to be used when wait is over; or none, and it is to be asked again then.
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

// reserve takes n bytes if their time is near. Only a reservation that none came after gives all back when it is cancelled,
// therefore one goes after the other.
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

// limiter follows the rate. The lock is held.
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

// answerThrottle gives another broker leave to send bytes to this one's replicas.
//
//	request: bytes uvarint · answer: bytes given uvarint | nanoseconds to wait uvarint
func (th *throttler) answerThrottle(payload []byte) ([]byte, error) {
	r := wire.Reader{Rest: payload}
	bytes := r.Uvarint()
	if r.Bad || bytes > maxThrottleStep {
		return nil, wire.ErrMalformed
	}
	given, wait := th.follower.take(int(bytes))
	return binary.AppendUvarint(binary.AppendUvarint(nil, uint64(given)), uint64(wait)), nil
}

// throttle is what paces one copying of a replica led here. It implements transport.Throttle.
type throttle struct {
	*throttler
	r   *replica
	cfg func() config.Topic
	c   transport.Copying
	// Bytes of the step asked for that this broker's bucket, and the other's, gave so far.
	own, theirs int
}

var errDeposed = errors.New("cluster: the leader that was to send does not lead any more")

// throttleOf decides whether a copying is paced.
func (th *throttler) throttleOf(r *replica, cfg func() config.Topic, c transport.Copying) transport.Throttle {
	t := &throttle{throttler: th, r: r, cfg: cfg, c: c}
	if byLeader, byFollower := t.sides(); !byLeader && !byFollower || !t.behind() {
		return nil
	}
	return t
}

// sides says whose bucket the bytes are taken from.
func (t *throttle) sides() (byLeader, byFollower bool) {
	c := t.cfg()
	return c.LeaderThrottled.Has(t.r.key.Partition, t.self), c.FollowerThrottled.Has(t.r.key.Partition, t.c.Node)
}

// A voter that lacks no more than what a busy leader has in flight is not throttled: right after an election nobody has been seen
// in sync yet.
const (
	exemptEntries = 512
	exemptBytes   = 64 << 20
)

// behind says whether the replica is one that waits for the throttle: it is not in sync, and the group's appends do not
// depend on it.
func (t *throttle) behind() bool {
	p, to := t.r.Partition(), partition.Replica{Node: t.c.Node, ID: t.c.Replica}
	if p == nil {
		return false
	}
	if _, last, ok := t.r.progress(to.ID); ok && !last.IsZero() && time.Since(last) <= t.node.Config().ReplicaLagTimeMax() {
		return false
	}
	s := p.Status()
	if !slices.Contains(s.Voters, to) {
		return true
	}
	if t.c.Lacks <= exemptEntries {
		if bytes, err := p.SizeFrom(t.c.Next); err != nil || bytes <= exemptBytes {
			return false
		}
	}
	return len(s.InSync) > len(s.Voters)/2
}

// Step implements transport.Throttle.
func (t *throttle) Step() int { return stepOf(t.leader.rate()) }

// Take implements transport.Throttle.
func (t *throttle) Take(ctx context.Context, n int) (wait time.Duration, ok bool, err error) {
	if ra := t.r.Raft(); ra == nil || ra.State() != raft.Leader || ra.CurrentTerm() != t.c.Term {
		return 0, false, errDeposed
	}
	byLeader, byFollower := t.sides()
	if !t.behind() {
		byLeader, byFollower = false, false
	}
	if byLeader && t.own < n {
		given, w := t.leader.take(n - t.own)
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

// ask takes bytes from the bucket of the broker that gets them.
func (t *throttle) ask(ctx context.Context, n int) (given int, wait time.Duration, err error) {
	cctx, cancel := context.WithTimeout(ctx, throttleCallTimeout)
	defer cancel()
	b, err := t.node.Call(cctx, t.c.Node, wire.KindThrottle, binary.AppendUvarint(nil, uint64(n)))
	switch {
	case ctx.Err() != nil:
		return 0, 0, ctx.Err()
	case errors.Is(err, transport.ErrNoHandler): // from before the throttle
		return n, 0, nil
	case err != nil: // it is busy
		t.log.Debug("Asking for leave to copy", "node", t.c.Node, "err", err)
		return 0, throttlePause, nil
	}
	r := wire.Reader{Rest: b}
	given, wait = int(r.Uvarint()), time.Duration(r.Uvarint())
	if r.Bad || given < 0 || given > n || wait < 0 || wait > time.Minute {
		return 0, 0, wire.ErrMalformed
	}
	return given, wait, nil
}
