// Package timing has the table of a broker's time settings.
package timing

import (
	"cmp"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/partition"
)

// Settings are all time settings of a broker's part in the cluster (safety rule 18). A field that is zero gets its default.
// docs/design/timing.md adds them up to the promised failover times.
type Settings struct {
	// Raft's of a partition group. Failure detection is not theirs: they are slow so that a thousand groups idle.
	Heartbeat, Election, Lease, Commit time.Duration

	// Repeat is how often an idle leader tells a follower that knows the commit index the same again; Gather the
	// interval in which heartbeats and the like are gathered into one write to a broker.
	Repeat, Gather time.Duration

	// Controller group: its own, faster, timers.
	Controller controller.Timing

	// Gossip: silence becomes "failed" after about a probe round, one interval and the suspicion.
	GossipProbeInterval    time.Duration
	GossipProbeTimeout     time.Duration
	GossipSuspicionMult    int
	GossipSuspicionMaxMult int

	// Gossip is how often what is new is passed on, GossipExchange how often two brokers compare all that they know,
	// GossipReconnect how often one that failed is tried again.
	Gossip, GossipExchange, GossipReconnect time.Duration

	// ConnPing and ConnSilence: a connection between brokers on which nothing was heard for so long is given up.
	ConnPing, ConnSilence time.Duration

	// Ping is how often each broker says on its connection to every other that it lives; Silence is how long none may
	// come before gossip's "failed" is believed: a busy broker that gossip lost but that still talks is not gone.
	Ping, Silence time.Duration

	// The failover driver: a round's call is given up after RoundTimeout; a round that could not decide is repeated
	// after RoundRetry; a candidate is left alone for CandidateGrace, and one that is still one after CandidateStuck is
	// restarted (Raft's own timer would take 10 to 20 s); the second best waits DeferFor for the best.
	RoundTimeout, RoundRetry, CandidateGrace, CandidateStuck, DeferFor time.Duration
	// ColdPreferred and ColdOther: how long after opening a replica that knows no leader asks for one, the preferred
	// leader and the others. Scan is how often all local replicas are looked at.
	ColdPreferred, ColdOther, Scan time.Duration

	// Announce batches leader announcements; ISRAnnounce is how often changed in-sync sets are told; AntiEntropy is how
	// often the tables are compared.
	Announce, ISRAnnounce, AntiEntropy time.Duration

	// FenceAfter is how long a broker is silent before the controller marks it fenced; Duties is the controller's step.
	FenceAfter, Duties time.Duration

	// MetadataLease is how long a broker may route and authorize after it has compared its metadata with the others', and LeaseRenewal how
	// often it compares. After Isolation without a lease it sends its clients away. All brokers must have the same MetadataLease.
	MetadataLease, LeaseRenewal, Isolation time.Duration

	// Even is the step of evening brokers out by itself.
	Even time.Duration

	// Members is the step of membership changes of the groups led here.
	Members time.Duration

	// Repair is the step of looking after replicas that stopped or do not open.
	Repair time.Duration
	// Recovery is the step of bringing back partitions that lost power.
	Recovery time.Duration

	// ScrubDelay is the time from the start to the first pass of the scrub.
	ScrubDelay time.Duration
	// Clock is how often the peers' wall clocks are asked for; Disk how often the free space is looked at.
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
	// A busy disk or processor holds a controller up for a second now and then; a dead one is replaced by
	// replaceController, not by this timer.
	def(&t.Controller.Heartbeat, 2*time.Second)
	def(&t.GossipProbeInterval, 500*time.Millisecond)
	def(&t.GossipProbeTimeout, 250*time.Millisecond)
	// A false alarm costs nothing by itself: silence on our own connections must say the same.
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
