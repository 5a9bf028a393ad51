//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

const churnPrefix = "churn-"

// churn creates a topic every few minutes, writes a batch to it and deletes it, until stop is closed. It ignores
// errors.
func (c *Cluster) churn(stop <-chan struct{}) {
	for i := 0; ; i++ {
		select {
		case <-stop:
			return
		case <-time.After(c.between(0, 6*time.Minute)):
		}
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		t, err := c.CreateTopic(ctx, fmt.Sprintf("%s%d", churnPrefix, i), 2)
		cancel()
		if err == nil {
			if _, p, err := c.leading(t.ID, 0); err == nil {
				var w record.Builder
				w.Add(time.Now().UnixMilli(), nil, []byte("churn"))
				p.Append(w.Build(), -1, appendLimit).Result()
			}
		}
		_ = c.deleteChurn()
	}
}

// deleteChurn requests the deletion of all topics that churn has created, and of the other named topics.
func (c *Cluster) deleteChurn(others ...string) error {
	n := c.any()
	if n == nil {
		return errors.New("no broker runs")
	}
	var ids []meta.TopicID
	for t := range n.Image().Topics() {
		if strings.HasPrefix(t.Name, churnPrefix) || slices.Contains(others, t.Name) {
			ids = append(ids, t.ID)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return errors.Join(n.Admin.DeleteTopics(ctx, ids)...)
}

// WaitDeleted deletes the remaining topics that Cluster.churn and the idle load created, and waits until their
// metadata and files are gone from all brokers.
func (c *Cluster) WaitDeleted(keep meta.TopicID, limit time.Duration) error {
	return c.wait(limit, func() error {
		if err := c.deleteChurn(idleTopic); err != nil {
			return err
		}
		for _, b := range c.Brokers {
			n, _ := b.Node()
			if n == nil {
				return fmt.Errorf("broker %d is down", b.ID)
			}
			img := n.Image()
			want := 0
			for t := range img.Topics() {
				if t.ID != keep && t.Name != group.Topic {
					return fmt.Errorf("broker %d knows topic %s", b.ID, t.Name)
				}
				for _, p := range t.Partitions {
					if _, ok := p.OnNode(b.ID); ok {
						want++
					}
				}
			}
			if img.TopicByID(keep) == nil {
				return fmt.Errorf("broker %d does not know the topic", b.ID)
			}
			if s := n.Status(); s.Replicas != want {
				return fmt.Errorf("broker %d holds %d replicas of %d", b.ID, s.Replicas, want)
			}
			entries, err := b.disk.FS().ReadDir(b.disk.Dir() + "/topics")
			if err != nil {
				return err
			}
			if len(entries) != want {
				return fmt.Errorf("broker %d has %d replica folders of %d", b.ID, len(entries), want)
			}
		}
		return nil
	})
}
