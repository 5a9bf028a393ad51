//go:build linux

package simulation

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

// A leader whose disk is four times as fast as its followers' sends requests faster than they can sync. Unless they
// merge those requests, each write takes longer than the one before.
func TestSlowFollowersKeepUpWithTheirLeader(t *testing.T) {
	const fastSync, slowSync = 5 * time.Millisecond, 20 * time.Millisecond

	// Each function returns the leader of a group, and a function that commits one entry.
	groups := map[string]func(*testing.T, *Cluster) (*Broker, func() error){
		"partition": func(t *testing.T, c *Cluster) (*Broker, func() error) {
			topic, err := c.CreateTopic(t.Context(), "busy", 1)
			testkit.Must(t, err)
			testkit.Must(t, c.wait(recoveryLimit, func() error {
				_, _, err := c.leading(topic.ID, 0)
				return err
			}))
			leader, p, err := c.leading(topic.ID, 0)
			testkit.Must(t, err)
			return leader, func() error {
				var w record.Builder
				w.Add(time.Now().UnixMilli(), nil, []byte("record"))
				return p.Append(w.Build(), -1, time.Minute).Result().Err
			}
		},
		"controller": func(t *testing.T, c *Cluster) (*Broker, func() error) {
			leader := c.Brokers[c.any().Status().Controller-1]
			return leader, func() error {
				_, _, err := leader.Process().Node.Admin.ProducerIDs(t.Context())
				return err
			}
		},
	}

	for name, open := range groups {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := startCluster(t, Options{Seed: 1, Brokers: 3, Dir: tempDir(t), Policy: "fsync", Sleep: NeverSleep})
				leader, commit := open(t, c)
				slowDisks(slowSync, c.Brokers...)
				equal := medianLatency(t, commit)
				slowDisks(fastSync, leader)
				if unequal := medianLatency(t, commit); unequal > equal*12/10 {
					t.Errorf("a commit takes %v with a faster leader, and %v with equal disks", unequal, equal)
				}
			})
		})
	}
}

// medianLatency begins a commit every 5 ms for two seconds.
func medianLatency(t *testing.T, commit func() error) time.Duration {
	latencies := make([]time.Duration, 400)
	var commits sync.WaitGroup
	for i := range latencies {
		commits.Go(func() {
			began := time.Now()
			if err := commit(); err != nil {
				t.Errorf("commit %d: %v", i, err)
			}
			latencies[i] = time.Since(began)
		})
		time.Sleep(5 * time.Millisecond)
	}
	commits.Wait()

	slices.Sort(latencies)
	return latencies[len(latencies)/2]
}
