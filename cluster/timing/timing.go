// Package timing defines a broker's timeouts and intervals.
package timing

import (
	"cmp"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/partition"
)

// ChangeTimeout limits one change of the metadata, of the members of a Raft group, or of its leader.
const ChangeTimeout = 10 * time.Second

// Settings holds all timeouts and intervals of the cluster layer (safety rule 18). A zero field selects its default.
// docs/design/liveness.md derives the failover times from them.
type Settings struct {
	// Raft timeouts of a partition. They are long, so that thousands of idle groups cost little. Package failover
	// detects failed leaders sooner.
	Heartbeat, Election, Lease, Commit time.Duration

	// Repeat is how often an idle leader resends an unchanged commit index. Gather is the interval within which
	// heartbeats are batched into one write per broker.
	Repeat, Gather time.Duration

	// Controller holds the shorter Raft timeouts of the controller group.
	Controller controller.Timing

	// Gossip declares a broker failed after roughly the time to probe every broker once, plus one more probe interval,
	// plus the suspicion timeout.
	GossipProbeInterval    time.Duration
	GossipProbeTimeout     time.Duration
	GossipSuspicionMult    int
	GossipSuspicionMaxMult int

	// Gossip is the interval between gossip messages. GossipExchange is the interval between full state exchanges.
	// GossipReconnect is the interval between attempts to reach a failed member.
	Gossip, GossipExchange, GossipReconnect time.Duration

	// An inter-broker connection is pinged every ConnPing, and closed after ConnSilence without any data.
	ConnPing, ConnSilence time.Duration

	// Ping is how often each broker pings every other broker. A broker that gossip considers failed counts as down only
	// when it has sent no ping for the duration Silence. This keeps a busy broker from being mistaken for dead.
	Ping, Silence time.Duration

	// A live broker is sick after Unheard without a ping or without a connection, which is enough time to find a relay.
	// It is also sick if a sync of its disk, or applying the metadata, takes longer than Stall. Probe is the interval
	// between the syncs that test the disk.
	Unheard, Stall, Probe time.Duration

	// These are used by package failover, which polls the voters of leaderless partitions. RoundTimeout is how long one
	// poll waits; later answers count in the next poll. RoundRetry is the pause before an undecided poll is repeated.
	// After CandidateGrace without progress, another replica may campaign. After CandidateStuck without progress, the
	// candidate starts over, because Raft's own timer would take 10 to 20 s. DeferFor is how long a replica waits for a
	// more up-to-date replica to start an election.
	RoundTimeout, RoundRetry, CandidateGrace, CandidateStuck, DeferFor time.Duration
	// ColdPreferred is the delay from opening a leaderless replica to its first poll of the voters, if the replica is
	// the preferred leader. ColdOther is that delay for the other replicas. Scan is how often all local replicas are
	// checked.
	ColdPreferred, ColdOther, Scan time.Duration

	// Announce is the batching delay of leader announcements. ISRAnnounce is how often changed in-sync sets are
	// announced, and AntiEntropy how often the leader tables are compared.
	Announce, ISRAnnounce, AntiEntropy time.Duration

	// FenceAfter is how long a broker is down or sick before the controller fences it. Duties is the interval of the
	// controller's periodic work.
	FenceAfter, Duties time.Duration

	// Mark is how often a busy broker stores a mark of its disk, and shows it to the others. Unasked is how long a
	// broker without --join listens for a cluster that knows it, before it bootstraps its own.
	Mark, Unasked time.Duration

	// MetadataLease is how long a broker may route messages and authorize requests after it has compared its metadata
	// with that of the other brokers. All brokers must use the same value. LeaseRenewal is the interval between
	// comparisons. Isolation is how long a broker may be without a lease before it sends its clients away.
	MetadataLease, LeaseRenewal, Isolation time.Duration

	// Even is the interval of automatic replica rebalancing.
	Even time.Duration

	// Members is how often a leader repeats a membership change that has failed. MemberPause is the shortest time
	// between two rounds of such changes.
	Members, MemberPause time.Duration

	// Repair is how often failed replicas are handled.
	Repair time.Duration
	// Recovery is how often replicas that wait for recovery after a power loss are handled.
	Recovery time.Duration

	// ScrubDelay is the time from the start to the first pass of the scrub.
	ScrubDelay time.Duration
	// Clock is how often the peers' wall clocks are measured, and Disk how often free space is checked.
	Clock, Disk time.Duration

	// Retention is log.retention.check.interval.ms, and Rebalance is leader.imbalance.check.interval.seconds.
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
	// A busy disk or a garbage collection can stall a controller for over a second. A dead controller is replaced
	// without waiting for these timers; see package failover.
	def(&t.Controller.Heartbeat, 2*time.Second)
	def(&t.Controller.Lease, t.Controller.Heartbeat)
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
	def(&t.Unheard, t.ConnPing+t.ConnSilence+4*time.Second)
	def(&t.Stall, max(10*time.Second, t.Heartbeat))
	def(&t.Probe, 2*time.Second)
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
	def(&t.Mark, time.Second)
	def(&t.Unasked, 1500*time.Millisecond) // the transport redials a lost broker every second
	def(&t.MetadataLease, 3*time.Second)
	def(&t.LeaseRenewal, 500*time.Millisecond)
	def(&t.Isolation, 5*time.Second)
	def(&t.Even, 5*time.Second)
	def(&t.Members, 500*time.Millisecond)
	def(&t.MemberPause, 100*time.Microsecond)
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
