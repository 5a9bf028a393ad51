// Package timing defines a broker's timeouts and intervals.
package timing

import (
	"cmp"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/partition"
)

// Settings holds all timeouts and intervals of the cluster layer (safety rule 18). A zero field selects its default.
// docs/design/timing.md derives the failover times from them.
type Settings struct {
	// Raft timeouts of a partition. They are long, so that thousands of idle groups cost little; the failover driver
	// detects failures.
	Heartbeat, Election, Lease, Commit time.Duration

	// Repeat is how often an idle leader resends an unchanged commit index. Gather is the interval within which
	// heartbeats are batched into one write per broker.
	Repeat, Gather time.Duration

	// Controller holds the shorter Raft timeouts of the controller group.
	Controller controller.Timing

	// Gossip declares a broker failed after about one probe round, one more interval and the suspicion time.
	GossipProbeInterval    time.Duration
	GossipProbeTimeout     time.Duration
	GossipSuspicionMult    int
	GossipSuspicionMaxMult int

	// Gossip is the interval of gossip messages, GossipExchange that of full state exchanges, and GossipReconnect that
	// of attempts to reach a failed member.
	Gossip, GossipExchange, GossipReconnect time.Duration

	// An inter-broker connection is pinged every ConnPing, and closed after ConnSilence without any data.
	ConnPing, ConnSilence time.Duration

	// Ping is how often each broker pings every other. A broker that gossip considers failed is down only after Silence
	// without a ping, so that a busy broker is not mistaken for a dead one.
	Ping, Silence time.Duration

	// Failover driver: RoundTimeout limits a round's requests, and an undecided round is repeated after RoundRetry. A
	// candidate has CandidateGrace to win, and is restarted after CandidateStuck (Raft's own timer would take 10 to 20
	// s). A replica waits DeferFor for a more up-to-date one.
	RoundTimeout, RoundRetry, CandidateGrace, CandidateStuck, DeferFor time.Duration
	// ColdPreferred and ColdOther are the delays from opening a leaderless replica to its first round, for the
	// preferred leader and for the others. Scan is how often all local replicas are checked.
	ColdPreferred, ColdOther, Scan time.Duration

	// Announce is the batching delay of leader announcements. ISRAnnounce is how often changed in-sync sets are
	// announced, and AntiEntropy how often the leader tables are compared.
	Announce, ISRAnnounce, AntiEntropy time.Duration

	// FenceAfter is how long a broker is down before the controller fences it. Duties is the interval of the
	// controller's periodic work.
	FenceAfter, Duties time.Duration

	// MetadataLease is how long a broker may route and authorize after it has compared its metadata with the others', and LeaseRenewal how
	// often it compares. After Isolation without a lease it sends its clients away. All brokers must have the same MetadataLease.
	MetadataLease, LeaseRenewal, Isolation time.Duration

	// Even is the interval of automatic replica rebalancing.
	Even time.Duration

	// Members is the interval between membership changes of the partitions that this broker leads.
	Members time.Duration

	// Repair is how often failed replicas are handled.
	Repair time.Duration
	// Recovery is how often replicas that wait for recovery after a power loss are handled.
	Recovery time.Duration

	// ScrubDelay is the time from the start to the first pass of the scrub.
	ScrubDelay time.Duration
	// Clock is how often the peers' wall clocks are measured, and Disk how often free space is checked.
	Clock, Disk time.Duration

	// Retention and Rebalance: log.retention.check.interval.ms and leader.imbalance.check.interval.seconds.
	Retention, Rebalance time.Duration
}

func (t Settings) WithDefaults() Settings {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&t.Heartbeat, 10*time.Second)
	def(&t.Election, 10*time.Second)
	def(&t.Lease, 5*time.Second)
	def(&t.Commit, 2*time.Second)
	def(&t.Repeat, 10*time.Second)
	def(&t.Gather, 100*time.Millisecond)
	// A busy disk or CPU can stall a controller for a second. A dead one is replaced by replaceController, without
	// waiting for this timer.
	def(&t.Controller.Heartbeat, 2*time.Second)
	def(&t.GossipProbeInterval, 500*time.Millisecond)
	def(&t.GossipProbeTimeout, 250*time.Millisecond)
	// A false suspicion is harmless, because a broker is down only if its pings stop too.
	t.GossipSuspicionMult = cmp.Or(t.GossipSuspicionMult, 2)
	t.GossipSuspicionMaxMult = cmp.Or(t.GossipSuspicionMaxMult, 2)
	def(&t.Gossip, 100*time.Millisecond)
	def(&t.GossipExchange, 10*time.Second)
	def(&t.GossipReconnect, 5*time.Second)
	def(&t.ConnPing, time.Second)
	def(&t.ConnSilence, 3*time.Second)
	def(&t.Ping, 250*time.Millisecond)
	def(&t.Silence, 1500*time.Millisecond)
	def(&t.RoundTimeout, 250*time.Millisecond)
	def(&t.RoundRetry, 30*time.Millisecond)
	def(&t.CandidateGrace, 500*time.Millisecond)
	def(&t.CandidateStuck, 2*time.Second)
	def(&t.DeferFor, 150*time.Millisecond)
	def(&t.ColdPreferred, 10*time.Millisecond)
	def(&t.ColdOther, 400*time.Millisecond)
	def(&t.Scan, 500*time.Millisecond)
	def(&t.Announce, 2*time.Millisecond)
	def(&t.ISRAnnounce, time.Second)
	def(&t.AntiEntropy, 3*time.Second)
	def(&t.FenceAfter, 2*time.Second)
	def(&t.Duties, 500*time.Millisecond)
	def(&t.MetadataLease, 3*time.Second)
	def(&t.LeaseRenewal, 500*time.Millisecond)
	def(&t.Isolation, 5*time.Second)
	def(&t.Even, 5*time.Second)
	def(&t.Members, 500*time.Millisecond)
	def(&t.Repair, 500*time.Millisecond)
	def(&t.Recovery, 500*time.Millisecond)
	def(&t.ScrubDelay, time.Minute)
	def(&t.Clock, 10*time.Second)
	def(&t.Disk, time.Second)
	def(&t.Retention, 5*time.Minute)
	def(&t.Rebalance, 5*time.Minute)
	return t
}

func (t Settings) Raft() partition.Timing {
	return partition.Timing{Heartbeat: t.Heartbeat, Election: t.Election, Lease: t.Lease, Commit: t.Commit}
}
