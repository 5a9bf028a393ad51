//go:build linux

package simulation

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
)

// Two brokers do not reach each other, and the controller reaches both: all live, topics are created through each, and
// all know who leads them.
func TestCutLink(t *testing.T) {
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		c := startCluster(t, Options{Seed: 3, Brokers: 3, Dir: dir, Policy: "fsync"})
		var cut []*Broker
		for _, b := range c.Brokers {
			if n, _ := b.Node(); n.Controller() != b.ID {
				cut = append(cut, b)
			}
		}
		c.net.Cut(cut[0].ip(), cut[1].ip())
		c.net.Cut(cut[1].ip(), cut[0].ip())
		time.Sleep(20 * time.Second)
		for _, b := range c.Brokers {
			n, _ := b.Node()
			for _, other := range c.Brokers {
				if !n.Alive(other.ID) {
					t.Errorf("broker %d takes %d for dead", b.ID, other.ID)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			began := time.Now()
			topics, errs := n.Admin.CreateTopics(ctx,
				[]admin.TopicSpec{{Name: fmt.Sprint("t", b.ID), Partitions: 6, ReplicationFactor: 3}}, false)
			cancel()
			if errs[0] != nil {
				t.Errorf("through broker %d after %v: %v", b.ID, time.Since(began), errs[0])
				continue
			}
			for _, other := range c.Brokers {
				n, _ := other.Node()
				for p := range int32(6) {
					if _, ok := n.Leader(topics[0].ID, p); !ok {
						t.Errorf("broker %d does not know who leads partition %d of %s", other.ID, p, topics[0].Name)
					}
				}
			}
			t.Logf("through broker %d: %v", b.ID, time.Since(began))
		}
	})
}
