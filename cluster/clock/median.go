package clock

import (
	"slices"
	"time"
)

const (
	// firstEstimateRounds is how many times a starting broker postpones its first estimate because some clocks are
	// unmeasured and the measured clocks disagree.
	firstEstimateRounds = 30
	// disagreement is how far clocks may differ before the first estimate is postponed.
	disagreement = time.Second
)

// clockRange is the range of times that a wall clock may have shown at the instant Clock.origin. Both bounds are
// durations since the Unix epoch.
type clockRange struct{ earliest, latest time.Duration }

func (r clockRange) overlaps(o clockRange, tolerance time.Duration) bool {
	return r.earliest <= o.latest+tolerance && o.earliest <= r.latest+tolerance
}

// within reports whether the range is no wider than limit. A limit of zero allows every range.
func (r clockRange) within(limit time.Duration) bool {
	return limit <= 0 || r.latest-r.earliest <= limit
}

// reading converts the wall clock value wall to a clockRange. The arguments from and to are the local times between
// which the value was read.
func (c *Clock) reading(wall, from, to time.Time) clockRange {
	t := time.Duration(wall.UnixNano())
	return clockRange{t - to.Sub(c.origin), t - from.Sub(c.origin)}
}

// update revises the estimated median from one set of measurements. clocks[0] is the local clock, and brokers is the
// size of the cluster. Between updates, the estimate advances with the monotonic clock, so neither a jump of the local
// wall clock nor the loss of peers changes it. Measurements from different calls are never combined into a majority.
func (c *Clock) update(clocks []clockRange, brokers int, limit time.Duration) {
	previous, own := c.estimate.Load(), clocks[0]
	median, certain := medianRange(clocks, brokers, limit)
	switch {
	case previous != nil && (!certain || !median.within(limit)):
		return // these measurements do not show which clocks are right
	case !slices.ContainsFunc(clocks, func(r clockRange) bool { return !r.overlaps(own, 0) }):
		median = own // no clock differs measurably, and the local one is the most precise
	case previous == nil && len(clocks) < brokers && !median.within(disagreement) &&
		c.failedRounds < firstEstimateRounds:
		c.failedRounds++
		return
	case previous != nil:
		clamp := func(t time.Duration) time.Duration { return min(max(t, median.earliest), median.latest) }
		median = clockRange{clamp(previous.earliest), clamp(previous.latest)}
	}
	c.estimate.Store(&median)
}

// medianRange returns a range that contains the median of all brokers' clocks, whatever the unmeasured clocks show. If
// too many clocks are unmeasured, or if no majority agrees within limit, it returns the range of all measured clocks
// and false.
func medianRange(clocks []clockRange, brokers int, limit time.Duration) (median clockRange, certain bool) {
	var earliest, latest []time.Duration
	for _, r := range clocks {
		earliest, latest = append(earliest, r.earliest), append(latest, r.latest)
	}
	slices.Sort(earliest)
	slices.Sort(latest)
	all := clockRange{earliest[0], latest[len(latest)-1]}
	low, high := (brokers-1)/2-(brokers-len(clocks)), brokers/2
	if low < 0 || high >= len(clocks) {
		return all, false
	}
	median = clockRange{earliest[low], latest[high]}
	agree := 0
	for _, r := range clocks {
		if limit <= 0 || r.overlaps(median, limit) {
			agree++
		}
	}
	if 2*agree <= len(clocks) {
		return all, false
	}
	return median, true
}

// TimeRange is the cluster's time: the median of the brokers' wall clocks lies between Earliest and Latest. Use Latest
// to start a delay or a time to live, and Earliest to check whether it has ended. That way nothing happens early.
type TimeRange struct {
	Earliest, Latest time.Time
	// Known is false from the broker's start until a majority of the clocks has been measured. Until then, Earliest and
	// Latest come from this broker's clock.
	Known bool
	// Trusted means that the time is known, and that the range is within balsa.clock.max.offset.ms.
	Trusted bool
}

// MedianTime returns the cluster's time. It takes no lock.
func (c *Clock) MedianTime() TimeRange {
	e := c.estimate.Load()
	if e == nil {
		now := c.now()
		return TimeRange{Earliest: now, Latest: now}
	}
	since := time.Since(c.origin)
	return TimeRange{
		Earliest: time.Unix(0, int64(e.earliest+since)), Latest: time.Unix(0, int64(e.latest+since)),
		Known: true, Trusted: e.within(c.metadata.Config().ClockMaxOffset()),
	}
}

// updateMedian estimates the cluster's time from the clocks of the peers that answered one round of pings.
func (c *Clock) updateMedian(peers map[int32]clockRange) {
	from := time.Now()
	wall := c.now()
	clocks := []clockRange{c.reading(wall, from, time.Now())}
	img, voters := c.metadata.Image(), len(c.metadata.Voters())
	for id, r := range peers {
		if img.Brokers[id] != nil {
			clocks = append(clocks, r)
		}
	}
	if c.metadata.Registered() && voters > 0 && len(clocks) > voters/2 {
		c.update(clocks, max(len(img.Brokers), voters, len(clocks)), c.metadata.Config().ClockMaxOffset())
	}
}
