//go:build linux

package simulation

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/timing"
)

// Slower returns timing settings that make all periodic work, and therefore failure detection, x times slower than the
// defaults (docs/design/liveness.md). With the defaults, probes and pings cost seconds of CPU time per simulated hour,
// even in an idle cluster.
//
// The Raft timers of partitions are already slow, and are at most doubled. They are the fallback when other mechanisms
// fail, and recovery must finish within recoveryLimit.
func Slower(x int) timing.Settings {
	d := func(v time.Duration) time.Duration { return time.Duration(x) * v }
	raft := func(v time.Duration) time.Duration { return time.Duration(min(x, 2)) * v }
	return timing.Settings{
		Heartbeat: raft(10 * time.Second), Election: raft(10 * time.Second), Lease: raft(5 * time.Second), Commit: d(2 * time.Second),
		Gather: d(100 * time.Millisecond),
		Controller: controller.Timing{
			Heartbeat: d(2 * time.Second), Lease: d(2 * time.Second), Commit: d(500 * time.Millisecond),
		},
		GossipProbeInterval: d(500 * time.Millisecond), GossipProbeTimeout: d(250 * time.Millisecond),
		Gossip: d(200 * time.Millisecond), GossipExchange: d(10 * time.Second), GossipReconnect: d(5 * time.Second),
		ConnPing: d(time.Second), ConnSilence: d(3 * time.Second),
		// Three pings per silence timeout instead of six, because pings are half of all messages.
		Ping: d(500 * time.Millisecond), Silence: d(1500 * time.Millisecond),
		Scan: d(500 * time.Millisecond), ISRAnnounce: d(time.Second), AntiEntropy: d(3 * time.Second),
		FenceAfter: d(2 * time.Second), Duties: d(500 * time.Millisecond), Members: d(500 * time.Millisecond),
		Repair: d(500 * time.Millisecond), Recovery: d(500 * time.Millisecond),
		MetadataLease: d(3 * time.Second), LeaseRenewal: d(time.Second), Isolation: d(5 * time.Second),
		Clock: d(10 * time.Second), Disk: d(time.Second),
		Probe: d(2 * time.Second), Stall: 10*time.Second + d(time.Second),
	}
}
