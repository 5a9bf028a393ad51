//go:build linux

package simulation

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/history"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// CheckReplicated returns an error unless a topic is fully replicated: every broker is running, every replica is an open voter
// that is in sync, and no replica is waiting to be removed.
func (c *Cluster) CheckReplicated(id meta.TopicID) error {
	for _, b := range c.Brokers {
		n, _ := b.Node()
		if n == nil {
			return fmt.Errorf("broker %d is down", b.ID)
		}
		if err := n.Ready(); err != nil {
			return fmt.Errorf("broker %d: %w", b.ID, err)
		}
		if s := n.Status(); len(s.Failed) > 0 {
			return fmt.Errorf("broker %d: %s-%d: %s", b.ID, s.Failed[0].Topic, s.Failed[0].Partition, s.Failed[0].Reason)
		}
	}
	n := c.any()
	t := n.Image().TopicByID(id)
	if t == nil {
		return fmt.Errorf("topic %v is unknown", id)
	}
	for i := range t.Partitions {
		mp := &t.Partitions[i]
		if len(mp.Removing) > 0 {
			return fmt.Errorf("partition %d: replicas %v are to be removed", mp.ID, mp.Removing)
		}
		for _, r := range mp.Replicas {
			n, _ := c.Brokers[r.Node-1].Node()
			if n == nil {
				return fmt.Errorf("broker %d is down", r.Node)
			}
			p, ok := n.Partition(id, mp.ID)
			if !ok {
				return fmt.Errorf("partition %d: replica %v is not open", mp.ID, r)
			}
			if s := p.Status(); s.State == "damaged" || s.State == "closed" {
				return fmt.Errorf("partition %d: replica %v is %s: %s", mp.ID, r, s.State, s.Err)
			}
		}
		_, p, err := c.leading(id, mp.ID)
		if err != nil {
			return err
		}
		s := p.Status()
		for _, r := range mp.Replicas {
			x := partition.Replica{Node: r.Node, ID: r.ID}
			if !slices.Contains(s.Voters, x) {
				return fmt.Errorf("partition %d: replica %v is no voter of %v", mp.ID, r, s.Voters)
			}
			if !slices.Contains(s.InSync, x) {
				return fmt.Errorf("partition %d: replica %v is not in sync", mp.ID, r)
			}
		}
		if len(s.Voters) != len(mp.Replicas) {
			return fmt.Errorf("partition %d: voters %v, replicas %v", mp.ID, s.Voters, mp.Replicas)
		}
	}
	return nil
}

// CheckReplicated returns an error unless the load's topic and the offsets topic are fully replicated.
func (l *Load) CheckReplicated() error {
	if err := l.c.CheckReplicated(l.Topic.ID); err != nil {
		return err
	}
	n := l.c.any()
	if n == nil {
		return errors.New("no broker runs")
	}
	if t := n.Image().Topic(group.Topic); t != nil {
		return l.c.CheckReplicated(t.ID)
	}
	return nil
}

// checkLeadersAgreed returns an error unless all running brokers name the same leader for each partition. Their views
// differ briefly after a change, and leading asks a random one.
func (c *Cluster) checkLeadersAgreed(t *meta.Topic) error {
	for _, mp := range t.Partitions {
		leader, _, err := c.leading(t.ID, mp.ID)
		if err != nil {
			return err
		}
		for _, b := range c.Brokers {
			n, _ := b.Node()
			if n == nil {
				continue
			}
			if l, ok := n.Leader(t.ID, mp.ID); !ok || l.Node != leader.ID {
				return fmt.Errorf("partition %d: broker %d does not know that broker %d leads", mp.ID, b.ID, leader.ID)
			}
		}
	}
	return nil
}

// leading finds the serving leader of a partition.
func (c *Cluster) leading(id meta.TopicID, part int32) (*Broker, *partition.Partition, error) {
	b, n, _, _ := c.leader(id, part)
	if b == nil {
		return nil, nil, fmt.Errorf("partition %d: no leader is known", part)
	}
	p, ok := n.Partition(id, part)
	if !ok {
		return nil, nil, fmt.Errorf("partition %d: the leader's replica on broker %d is not open", part, b.ID)
	}
	if _, ok := p.Leading(); !ok {
		return nil, nil, fmt.Errorf("partition %d: broker %d does not lead it", part, b.ID)
	}
	return b, p, nil
}

// trustPeriod is how long a broker may serve data that it wrote or verified itself without verifying it again. It is
// twice the constant checkedFor in package segment. A leader detects a flipped bit only after this period, whereas
// clients detect it immediately through the checksum.
const trustPeriod = time.Minute

// Verify checks the final state, after the load has finished and all faults have ended. Every replica must catch up
// within limit. Each replica is then made the leader in turn and read completely. All replicas must have the same
// records, and these must match the history. Verify returns the violations.
func (l *Load) Verify(limit time.Duration) []string {
	c := l.c
	if err := c.wait(limit, l.CheckReplicated); err != nil {
		return append(l.Violations(), fmt.Sprintf("stuck: not fully replicated %v after all faults ended: %v", limit, err))
	}
	if err := c.wait(limit, func() error { return c.checkCaughtUp(l.Topic.ID) }); err != nil {
		return append(l.Violations(),
			fmt.Sprintf("stuck: %s lags %v after all faults ended: %v", l.Topic.Name, limit, err))
	}
	final := map[int32][]history.Final{}
	var bad []string
	for part := range int32(len(l.Topic.Partitions)) {
		_, mp, _ := c.any().Image().Lookup(l.Topic.ID, part)
		for _, r := range mp.Replicas {
			got, err := l.readFrom(part, r.Node, limit+trustPeriod)
			if err != nil {
				bad = append(bad, fmt.Sprintf("stuck: partition %d, replica on broker %d: %v", part, r.Node, err))
				continue
			}
			if final[part] == nil {
				final[part] = got
				continue
			}
			if !slices.EqualFunc(final[part], got, func(a, b history.Final) bool {
				return a.Offset == b.Offset && string(a.Value) == string(b.Value)
			}) {
				bad = append(bad, fmt.Sprintf("partition %d: the replica on broker %d holds other records (%d) than the first one read (%d)", part, r.Node, len(got), len(final[part])))
			}
		}
	}
	bad = append(bad, l.verifyOffsets(limit+trustPeriod)...)
	l.mu.Lock()
	bad = append(bad, l.bad...)
	l.mu.Unlock()
	for _, v := range l.History.Check(final) {
		bad = append(bad, v.String())
	}
	return bad
}

// readFrom makes a broker's replica the leader and reads all of its records. If the read uncovers damage, the replica
// is rebuilt first.
func (l *Load) readFrom(part, node int32, limit time.Duration) (out []history.Final, err error) {
	c := l.c
	err = c.wait(limit, func() error {
		_, p, err := c.makeLead(l.Topic.ID, part, node)
		if err != nil {
			return err
		}
		out = out[:0]
		for next := p.LogStart(); next < p.HighWatermark(); {
			records, err := readAt(p, next, -1)
			if err != nil {
				return err
			}
			if len(records) == 0 {
				return fmt.Errorf("nothing at offset %d below the high watermark %d", next, p.HighWatermark())
			}
			out = append(out, records...)
			next = out[len(out)-1].Offset + 1
		}
		return nil
	})
	return out, err
}

// Heal ends sync failures and clock skew, and starts every broker that is down.
func (c *Cluster) Heal() error {
	for _, b := range c.Brokers {
		b.failSync.Store(0)
		b.skew.Store(0)
		n, _ := b.Node()
		if n == nil {
			if err := b.Start(); err != nil {
				return err
			}
		}
	}
	return nil
}
