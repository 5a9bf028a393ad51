package admin

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// GroupPartition identifies a partition that a group reads.
type GroupPartition struct {
	Topic     string
	Partition int32
}

// GroupSample is the position of a group at one time.
type GroupSample struct {
	Group   string
	Members int
	// LastCommit reveals a consumer that has come and gone between two samples.
	LastCommit time.Time
	// Share is true for a share group. A share group's start offset does not move past an unacknowledged record, even
	// while later records are acknowledged.
	Share      bool
	Partitions []PartitionSample
	// Owners maps each partition to its assigned member. Partitions without an entry are treated as if they all
	// belonged to one member.
	Owners map[GroupPartition]string
}

// PartitionSample is the position of a group in one partition.
type PartitionSample struct {
	GroupPartition
	Committed int64
	Lag       int64 // -1 if the leader did not respond
}

type groupHistory struct {
	step        uint32 // the value of History.step when the group was last sampled
	total       series
	known       int64 // the latest total lag of the partitions whose leaders responded
	partitions  map[GroupPartition]*partitionHistory
	counted     int       // the partitions in the latest sample, including those without a history
	lastMember  time.Time // when the group last had a member; zero if never
	lagOfMember int64     // the group's total lag at the time in lastMember
}

type partitionHistory struct {
	step uint32
	lag  series
	last int64 // the lag in the previous step
	stall
	committed int64     // the committed offset in the previous step
	advanced  time.Time // when the committed offset last changed; zero if no change was seen
}

// series is a time series that stores a point only when the value changes, so an idle partition needs one point. A
// series stays nil if the limit maxSeries was reached before its first point.
type series []lagPoint

type lagPoint struct{ step, lag uint32 }

const unknownLag = math.MaxUint32

// add records the current lag in s. It does nothing if s is new and the broker already has maxSeries series.
func (h *History) add(s *series, lag int64) {
	if *s == nil {
		if h.series == maxSeries {
			return
		}
		h.series++
	}
	s.add(h.step, lag)
}

// add records the value of a step, and drops points older than an hour. A negative value means unknown.
func (s *series) add(step uint32, lag int64) {
	p := lagPoint{step, uint32(min(lag, unknownLag-1))}
	if lag < 0 {
		p.lag = unknownLag
	}
	points := *s
	if len(points) > 1 && int(step-points[1].step) >= historyPoints-1 {
		points = slices.Delete(points, 0, 1)
	}
	if len(points) == 0 || points[len(points)-1].lag != p.lag {
		points = append(points, p)
	}
	*s = points
}

func (h *History) forget(s series) {
	if s != nil {
		h.series--
	}
}

// expand returns a series with one value for each step.
func (h *History) expand(s series) api.Series {
	if s == nil {
		return nil
	}
	var c api.Series
	for step := max(int(s[0].step), int(h.step)-historyPoints+1); step <= int(h.step); step++ {
		for len(s) > 1 && int(s[1].step) <= step {
			s = s[1:]
		}
		if s[0].lag == unknownLag {
			c = append(c, -1)
		} else {
			c = append(c, float64(s[0].lag))
		}
	}
	return c
}

// Lag returns the lag history of a group. It is empty if another broker coordinates the group.
func (h *History) Lag(group string, parts []GroupPartition) *api.LagHistory {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := &api.LagHistory{Partitions: map[string]api.Series{}}
	g := h.groups[group]
	if g == nil {
		return out
	}
	out.Total, out.Counted = h.expand(g.total), g.counted
	for _, p := range parts {
		if of := g.partitions[p]; of != nil && of.lag != nil {
			out.Partitions[fmt.Sprintf("%s:%d", p.Topic, p.Partition)] = h.expand(of.lag)
		}
	}
	return out
}

// Lags returns the lag of each group that had any lag in the latest sample.
func (h *History) Lags() map[string]int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	lags := map[string]int64{}
	for name, g := range h.groups {
		if g.known > 0 {
			lags[name] = g.known
		}
	}
	return lags
}

// recordGroups does not hold the lock between two samples, because building one may wait for other brokers.
func (h *History) recordGroups(now time.Time, groups iter.Seq[GroupSample], stuckAfter time.Duration) {
	var stuck []api.StuckGroup
	for sample := range groups {
		if parts := h.recordGroup(now, sample, stuckAfter); len(parts) > 0 {
			slices.SortFunc(parts, func(a, b api.StuckPartition) int {
				return cmp.Or(cmp.Compare(b.Lag, a.Lag), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
			})
			stuck = append(stuck, api.StuckGroup{
				Group: sample.Group, Members: sample.Members, Partitions: slices.Clone(parts[:min(len(parts), maxStuck)]),
			})
		}
	}
	slices.SortFunc(stuck, func(a, b api.StuckGroup) int {
		return cmp.Or(cmp.Compare(b.Partitions[0].Lag, a.Partitions[0].Lag), cmp.Compare(a.Group, b.Group))
	})

	h.mu.Lock()
	defer h.mu.Unlock()
	h.stuck = slices.Clone(stuck[:min(len(stuck), maxStuck)])

	// Drop the groups and partitions that were deleted or now have another coordinator.
	for name, g := range h.groups {
		for key, p := range g.partitions {
			if p.step != h.step {
				h.forget(p.lag)
				delete(g.partitions, key)
				h.partitions--
			}
		}
		if g.step != h.step {
			h.forget(g.total)
			delete(h.groups, name)
		}
	}
}

// recordGroup adds the samples of one group, and returns the partitions in which it is stuck.
func (h *History) recordGroup(
	now time.Time, sample GroupSample, stuckAfter time.Duration,
) (stuck []api.StuckPartition) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.groups == nil {
		h.groups = map[string]*groupHistory{}
	}
	g := h.groups[sample.Group]
	if g == nil {
		g = &groupHistory{partitions: map[GroupPartition]*partitionHistory{}}
		h.groups[sample.Group] = g
	}

	known := g.step != 0
	g.step = h.step
	g.known, g.counted = 0, len(sample.Partitions)
	for _, s := range sample.Partitions {
		g.known += max(0, s.Lag)
	}
	total := g.known
	if slices.ContainsFunc(sample.Partitions, func(s PartitionSample) bool { return s.Lag < 0 }) {
		total = -1
	}
	h.add(&g.total, total)

	// The lag that an unseen consumer has left behind is unknown, so all of it counts as new.
	if sample.Members == 0 && now.Sub(g.lastMember) >= time.Hour && now.Sub(sample.LastCommit) < time.Hour {
		g.lastMember, g.lagOfMember = sample.LastCommit, 0
	}

	// A group without members can count as stuck only if its last member left within the past hour and its lag has
	// grown since then.
	watched := sample.Members > 0 || (now.Sub(g.lastMember) < time.Hour && total > g.lagOfMember)
	if sample.Members > 0 {
		g.lastMember, g.lagOfMember = now, total
	}
	advancing := map[string]bool{} // the members that have recently advanced an offset
	for _, s := range sample.Partitions {
		p := g.partitions[s.GroupPartition]
		if p == nil && (h.partitions == maxWatched || (!watched && h.series == maxSeries)) {
			continue // There is no room, or it would get no chart and cannot be stuck.
		}
		if p == nil {
			p = &partitionHistory{committed: s.Committed}
			g.partitions[s.GroupPartition] = p
			h.partitions++
			if known { // the group was sampled before, so this is its first commit in the partition
				p.advanced = now
			}
		}
		if p.committed != s.Committed {
			p.committed, p.advanced = s.Committed, now
		}
		if !sample.Share && now.Sub(p.advanced).Round(time.Second) <= stuckAfter {
			advancing[sample.Owners[s.GroupPartition]] = true
		}
		p.step = h.step
		h.add(&p.lag, s.Lag)
		// A lag of 1 may be only a transaction marker, and many consumers never commit an offset past it.
		waiting := watched && s.Lag > 1 && (!sample.Share || s.Lag >= p.last)
		p.last = s.Lag
		if still := p.observe(now, s.Committed, waiting); still > stuckAfter {
			stuck = append(stuck, api.StuckPartition{
				Topic: s.Topic, Partition: s.Partition, Committed: s.Committed, Lag: s.Lag, Seconds: int64(still.Seconds()),
			})
		}
	}
	// A consumer may catch up one partition at a time. As long as it advances in one of its partitions, it does not
	// count as stuck in the others.
	return slices.DeleteFunc(stuck, func(p api.StuckPartition) bool { return advancing[sample.Owners[GroupPartition{p.Topic, p.Partition}]] })
}
