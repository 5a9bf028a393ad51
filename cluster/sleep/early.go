package sleep

import (
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
)

// This file puts idle leaders to sleep before their time. Their followers on other brokers sleep with them.

const (
	// crowdedIdle is how long a leader must be idle before it sleeps because too many replicas are awake. A wake costs
	// more CPU time than that, and partitions that are written every few seconds would otherwise wake for each write.
	crowdedIdle = 15 * time.Second
	// backlogIdle is how long a leader must be idle before it yields to the wakes that wait.
	backlogIdle = 3 * time.Second
	// yieldEvery limits how often one replica yields. Partitions that are written every few seconds would otherwise
	// sleep after each write, and their wakes would sustain the backlog.
	yieldEvery = 10 * time.Minute
)

type idleLeader struct {
	r     *replica.Local
	p     *partition.Partition
	since time.Time
}

// electedLeaders lists the running replicas that lead.
func (st *starter) electedLeaders() (leaders []idleLeader) {
	for _, r := range st.s.replicas.Open() {
		if p, leads := r.Led(); leads && !p.Sleep().Asleep() {
			leaders = append(leaders, idleLeader{r, p, p.Sleep().IdleSince()})
		}
	}
	return leaders
}

// limitAwake is called periodically. While too many replicas are awake, it asks the leaders that have been idle longest
// to sleep early.
func (st *starter) limitAwake() {
	excess := st.excess()
	if excess < 0 || st.s.IdleTime() <= 0 {
		return
	}
	idle := st.electedLeaders()
	slices.SortFunc(idle, func(a, b idleLeader) int { return a.since.Compare(b.since) })
	// A tenth more makes room for background work. Leaders that cannot sleep must not use up the quota.
	maxAwake, urgentAwake := st.limits()
	quota := excess + 1 + maxAwake/10
	urgent := maxAwake+excess >= urgentAwake
	for _, l := range idle {
		if quota == 0 || !urgent && time.Since(l.since) < crowdedIdle {
			return
		}
		if l.p.Sleep().Early() {
			quota--
		}
	}
}

// yieldToBacklog is called periodically. While clients wait for many wakes, it asks idle leaders to sleep early, and
// returns how many it has asked. The heartbeats of the groups that a burst has already woken would otherwise take as
// much CPU time as the remaining wakes.
func (st *starter) yieldToBacklog(now time.Time) (asked int) {
	st.mu.Lock()
	backlog := len(st.queues[startForClient]) > st.maxElections
	st.mu.Unlock()
	if !backlog || st.s.IdleTime() <= 0 {
		return 0
	}
	for _, l := range st.electedLeaders() {
		if now.Sub(l.since) >= backlogIdle && now.Sub(st.yielded.Get(l.r)) >= yieldEvery && l.p.Sleep().Early() {
			st.yielded.Swap(l.r, now)
			asked++
		}
	}
	return asked
}
