package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
)

// clusterClock compares this broker's wall clock with its peers' (safety rule 19). What deletes by age must not trust a clock
// that has jumped: it asks trusted with the very time that it is about to use.
//
// A peer's clock is known from a ping that carries it, with half the round trip as the error, and goes on by this broker's
// monotonic clock: a jump of the own wall clock shows at once, one of a peer's at the next ping.
type clusterClock struct {
	origin       time.Time                  // reference point on the monotonic clock
	estimate     atomic.Pointer[clockRange] // the median; nil until the first estimate
	failedRounds int                        // rounds that gave no first estimate; used only by update

	limit func() time.Duration // how far from the others a clock may be; 0: anything goes
	alive func() []int32       // the peers held for alive

	mu        sync.Mutex
	peers     map[int32]clockRange
	suspended bool
}

// offsetOf returns a peer's clock minus now. It counts only the part that exceeds the measurement error.
func (c *clusterClock) offsetOf(peer clockRange, now time.Time) time.Duration {
	own := time.Duration(now.UnixNano()) - time.Since(c.origin)
	return min(max(own, peer.earliest), peer.latest) - own
}

// record stores the clock in a peer's response to a ping that was sent at the given time, and returns it.
func (c *clusterClock) record(node int32, answer []byte, sent time.Time) (clockRange, error) {
	if len(answer) != 8 {
		return clockRange{}, wire.ErrMalformed
	}
	r := c.reading(time.UnixMicro(int64(binary.BigEndian.Uint64(answer))), sent, time.Now())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.peers[node] = r
	return r, nil
}

// trusted is nil when a majority of the living brokers, this one among them, has a clock within the limit of now, which
// is this broker's. A peer that was not asked yet counts as one that differs.
func (c *clusterClock) trusted(now time.Time) error {
	limit := c.limit()
	if limit <= 0 {
		return nil
	}
	peers := c.alive()
	agree, asked := 1, 0
	c.mu.Lock()
	for _, node := range peers {
		s, ok := c.peers[node]
		if !ok {
			continue
		}
		asked++
		if c.offsetOf(s, now).Abs() <= limit {
			agree++
		}
	}
	c.mu.Unlock()
	if n := len(peers) + 1; 2*agree <= n {
		return fmt.Errorf("the clock is within %v of %d of %d other living brokers (%d were asked)", limit, agree-1, n-1, asked)
	}
	return nil
}

// offset is the median of the living peers' clocks minus this one's, 0 without peers. Of each difference only what is sure counts: otherwise the
// median would jump with each measurement on a busy machine.
func (c *clusterClock) offset(now time.Time) time.Duration {
	peers := c.alive()
	all := []time.Duration{0}
	c.mu.Lock()
	for _, node := range peers {
		if s, ok := c.peers[node]; ok {
			all = append(all, c.offsetOf(s, now))
		}
	}
	c.mu.Unlock()
	slices.Sort(all)
	return all[(len(all)-1)/2] // of two in the middle the earlier one
}

// measuredAll says whether the clock of every living peer is known.
func (c *clusterClock) measuredAll() bool {
	peers := c.alive()
	c.mu.Lock()
	defer c.mu.Unlock()
	return !slices.ContainsFunc(peers, func(node int32) bool { _, ok := c.peers[node]; return !ok })
}

// changed says whether trust was lost or came back since the last call.
func (c *clusterClock) changed(err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.suspended
	c.suspended = err != nil
	return was != c.suspended
}

// clockLoop measures the peers' clocks, and says when this one is not to be trusted.
func (n *Node) clockLoop(ctx context.Context) {
	// A broker that has just started finds its peers one by one, so the first rounds follow each other quickly.
	early := retry.Backoff{Min: 100 * time.Millisecond, Max: n.timing.Clock}
	for {
		n.measureClocks(ctx)
		wait, err := early.Next(), n.clock.trusted(n.opt.Now())
		switch {
		case ctx.Err() != nil:
			return
		case !n.clock.measuredAll() || n.clock.estimate.Load() == nil:
			wait = min(wait, 100*time.Millisecond) // queues store nothing before
		case n.clock.changed(err):
			if err != nil {
				n.log.Error("Retention by time is suspended: this broker's clock is far from the others'",
					"offset", n.clock.offset(n.opt.Now()), "err", err)
			} else {
				n.log.Info("This broker's clock agrees with the others': retention by time goes on")
			}
		}
		if retry.Sleep(ctx, wait) != nil {
			return
		}
	}
}

func (n *Node) measureClocks(ctx context.Context) {
	questions := make(map[int32][]byte)
	for _, node := range n.alive.Peers() {
		questions[node] = n.disk.ping()
	}
	sent, round := time.Now(), map[int32]clockRange{}
	n.askEach(ctx, n.timing.Silence, wire.KindPing, questions, func(node int32, answer []byte) {
		r, err := n.clock.record(node, answer, sent)
		if err != nil {
			n.log.Warn("Asking for a clock", "node", node, "err", err)
			return
		}
		round[node] = r
	})
	n.updateMedian(round)
}

// Clock is the median of the living brokers' wall clocks minus this one's, and why nothing is deleted by age (nil: it is).
func (n *Node) Clock() (offset time.Duration, distrust error) {
	now := n.opt.Now()
	return n.clock.offset(now), n.clock.trusted(now)
}
