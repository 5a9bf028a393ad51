// Package clock compares a broker's wall clock with those of the other brokers, and estimates their median.
package clock

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Options connects a Clock to its broker.
type Options struct {
	Now      func() time.Time // the local wall clock, which may jump
	Metadata *metaclient.Client
	Peers    *peers.View
	Timing   timing.Settings
	Logger   *slog.Logger
}

// Clock measures the wall clocks of the other brokers by ping. Each measurement is a range of times whose width
// is the ping's round-trip time. Between pings, the range advances with the local monotonic clock. A jump of the local
// wall clock is therefore visible immediately, and a jump of a peer's clock is visible after the next ping.
//
// The method Trusted uses the measurements to check the local wall clock before data is deleted by age (safety rule
// 19). The method update uses them to estimate the median of all clocks, which queues use to delay and expire messages
// (rule Q16).
type Clock struct {
	now      func() time.Time
	log      *slog.Logger
	timing   timing.Settings
	metadata *metaclient.Client
	peers    *peers.View

	origin       time.Time                  // reference point on the monotonic clock
	estimate     atomic.Pointer[clockRange] // the median; nil until the first estimate
	failedRounds int                        // calls of update that produced no first estimate

	limit func() time.Duration // maximum offset from other clocks; 0 disables the check
	alive func() []int32       // the other live brokers

	mu        sync.Mutex // guards the fields below
	measured  map[int32]clockRange
	suspended bool
}

// New returns a clock that has measured nothing yet. Run takes the measurements.
func New(o Options) *Clock {
	return &Clock{
		now: o.Now, log: o.Logger, timing: o.Timing, metadata: o.Metadata, peers: o.Peers,
		origin: time.Now(), measured: map[int32]clockRange{},
		limit: func() time.Duration { return o.Metadata.Config().ClockMaxOffset() },
		alive: o.Peers.Liveness().Peers,
	}
}

// AnswerPing returns the response to a ping: the local wall clock in microseconds since the Unix epoch, as 8 big-endian
// bytes.
func (c *Clock) AnswerPing() []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(c.now().UnixMicro()))
}

// offsetOf returns how far a peer's clock is ahead of the local time now. The result excludes any difference that is
// within the measurement error.
func (c *Clock) offsetOf(peer clockRange, now time.Time) time.Duration {
	own := time.Duration(now.UnixNano()) - time.Since(c.origin)
	return min(max(own, peer.earliest), peer.latest) - own
}

// record stores and returns the clock reading in a peer's response to a ping. The argument sent is the time at which
// the ping was sent.
func (c *Clock) record(node int32, answer []byte, sent time.Time) (clockRange, error) {
	if len(answer) != 8 {
		return clockRange{}, wire.ErrMalformed
	}
	r := c.reading(time.UnixMicro(int64(binary.BigEndian.Uint64(answer))), sent, time.Now())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.measured[node] = r
	return r, nil
}

// Trusted returns nil if a majority of the live brokers, including this one, have a clock that differs from the
// argument now by at most c.limit. The caller passes the local time that it is about to use. A peer that has not been
// measured counts as disagreeing.
func (c *Clock) Trusted(now time.Time) error {
	limit := c.limit()
	if limit <= 0 {
		return nil
	}
	peers := c.alive()
	agree, asked := 1, 0
	c.mu.Lock()
	for _, node := range peers {
		s, ok := c.measured[node]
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

// offset returns the median of the live brokers' clocks minus the local clock, or 0 if there are no peers. It excludes
// the measurement error, because on a busy machine the median would otherwise change with every measurement.
func (c *Clock) offset(now time.Time) time.Duration {
	peers := c.alive()
	all := []time.Duration{0}
	c.mu.Lock()
	for _, node := range peers {
		if s, ok := c.measured[node]; ok {
			all = append(all, c.offsetOf(s, now))
		}
	}
	c.mu.Unlock()
	slices.Sort(all)
	return all[(len(all)-1)/2] // the lower of the two middle values if the count is even
}

// measuredAll reports whether the clock of every live peer has been measured.
func (c *Clock) measuredAll() bool {
	peers := c.alive()
	c.mu.Lock()
	defer c.mu.Unlock()
	return !slices.ContainsFunc(peers, func(node int32) bool { _, ok := c.measured[node]; return !ok })
}

// changed records err, a result of the method Trusted. It reports whether the clock has lost or regained trust since
// the previous call.
func (c *Clock) changed(err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.suspended
	c.suspended = err != nil
	return was != c.suspended
}

// Run measures the peers' clocks periodically, and logs when the local clock loses or regains trust.
func (c *Clock) Run(ctx context.Context) {
	// A broker that has just started finds its peers one by one, so it measures more often at first.
	early := retry.Backoff{Min: 100 * time.Millisecond, Max: c.timing.Clock}
	for {
		c.measureClocks(ctx)
		wait, err := early.Next(), c.Trusted(c.now())
		switch {
		case ctx.Err() != nil:
			return
		case !c.measuredAll() || c.estimate.Load() == nil:
			wait = min(wait, 100*time.Millisecond) // queues store nothing before the first estimate
		case c.changed(err):
			if err != nil {
				c.log.Error("Retention by time is suspended: this broker's clock is far from the others'",
					"offset", c.offset(c.now()), "err", err)
			} else {
				c.log.Info("This broker's clock agrees with the others': retention by time is resumed")
			}
		}
		if retry.Sleep(ctx, wait) != nil {
			return
		}
	}
}

func (c *Clock) measureClocks(ctx context.Context) {
	questions := make(map[int32][]byte)
	for _, node := range c.peers.Liveness().Peers() {
		questions[node] = c.peers.Ping()
	}
	sent, round := time.Now(), map[int32]clockRange{}
	c.peers.AskEach(ctx, c.timing.Silence, wire.KindPing, questions, func(node int32, answer []byte) {
		r, err := c.record(node, answer, sent)
		if err != nil {
			c.log.Warn("Reading a broker's clock", "peer", node, "err", err)
			return
		}
		round[node] = r
	})
	c.updateMedian(round)
}

// Compare returns the median of the live brokers' wall clocks minus the local clock. If the result distrust is not nil,
// it explains why nothing may be deleted by age.
func (c *Clock) Compare() (offset time.Duration, distrust error) {
	now := c.now()
	return c.offset(now), c.Trusted(now)
}
