// Package topiclog connects the schema registry with its topic. On every broker, a Follower keeps the topic's contents
// in memory. On the topic's leader, a Writer appends one change at a time. docs/design/schemas.md has the rules.
package topiclog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// leaderPoll is how often a call checks whether its receiver is still the leader.
const leaderPoll = 100 * time.Millisecond

// ErrNoLeader means that a request has not reached the leader of the topic, and has had no effect.
var ErrNoLeader = errors.New("the registry's topic has no leader")

// lineage identifies a log that only grows. It changes with every event after which the topic may lack records that
// some registry has acknowledged: a restore, a mirror, or a recovery that accepted a loss.
type lineage struct {
	topic  meta.TopicID
	mirror uint64
	losses int32
}

// lineageOf returns the zero lineage if t is nil.
func lineageOf(t *meta.Topic) (l lineage) {
	if t == nil {
		return l
	}
	if t.Mirror != nil {
		l.mirror = t.Mirror.Generation
	}
	l.topic, l.losses = t.ID, t.Partitions[0].Losses
	return l
}

// in returns the stored form of the lineage. A restored cluster has the topic IDs of its backup, but its own ID.
func (l lineage) in(cluster string) string {
	return fmt.Sprintf("%s/%x/%d/%d", cluster, l.topic[:], l.mirror, l.losses)
}

// AtLeader calls f with the leader of a topic. It cancels the call when another broker leads, because a frozen or
// disconnected leader does not fail its calls.
func AtLeader(ctx context.Context, n *cluster.Node, t *meta.Topic, f func(context.Context, int32) error) error {
	leader, ok := n.Leader(t.ID, 0)
	if !ok {
		return ErrNoLeader
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for retry.Sleep(ctx, leaderPoll) == nil {
			if now, ok := n.Leader(t.ID, 0); ok && now.Node != leader.Node {
				cancel()
			}
		}
	}()
	if err := f(ctx, leader.Node); err != nil {
		return fmt.Errorf("broker %d, the leader of %s: %w", leader.Node, t.Name, err)
	}
	return nil
}
