package partition

import (
	"strconv"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/config"
)

// Raft accepts every timing that the configuration accepts.
func TestRaftTakesWhatTheConfigurationTakes(t *testing.T) {
	times := []int64{10, 50, 100, 200, 5000, 10_000, 20_000, 300_000, 600_000}
	taken := 0
	for _, heartbeat := range times {
		for _, election := range times {
			for _, lease := range times {
				b, err := config.NewBroker(map[string]string{
					"balsa.raft.heartbeat.timeout.ms": strconv.FormatInt(heartbeat, 10), "balsa.raft.election.timeout.ms": strconv.FormatInt(election, 10),
					"balsa.raft.leader.lease.ms": strconv.FormatInt(lease, 10), "balsa.raft.commit.timeout.ms": "10",
				})
				if err != nil {
					continue
				}
				taken++
				c := raft.DefaultConfig()
				c.LocalID = "1"
				c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout, c.CommitTimeout = b.RaftHeartbeat(), b.RaftElection(), b.RaftLeaderLease(), b.RaftCommit()
				if err := raft.ValidateConfig(c); err != nil {
					t.Errorf("heartbeat %v, election %v, lease %v: %v", c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout, err)
				}
			}
		}
	}
	if taken == 0 {
		t.Error("nothing was taken")
	}
}
