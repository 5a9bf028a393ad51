package harness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/retry"
)

// SetSleepTime sets how long the partitions of all brokers must be idle before they sleep.
func (c *Cluster) SetSleepTime(ctx context.Context, d time.Duration) error {
	cl, err := c.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	change := []kadm.AlterConfig{{Name: "balsa.replica.sleep.ms", Value: new(fmt.Sprint(d.Milliseconds()))}}
	results, err := kadm.NewClient(cl).AlterBrokerConfigs(ctx, change)
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	return err
}

// SleepCounts are the metrics of sleeping replicas, for one broker or summed over several.
type SleepCounts struct {
	Sleeping      int // replicas
	Sleeps, Wakes int // since the process started
}

// SleepCounts scrapes the broker's metrics of sleeping replicas.
func (n *Node) SleepCounts(ctx context.Context) (SleepCounts, error) {
	m, err := n.Metrics(ctx)
	return SleepCounts{
		Sleeping: int(m["balsa_broker_sleeping_replicas"]),
		Sleeps:   int(m["balsa_broker_replica_sleeps_total"]), Wakes: int(m["balsa_broker_replica_wakes_total"]),
	}, err
}

// SleepCounts sums the metrics of sleeping replicas over the running brokers.
func (c *Cluster) SleepCounts(ctx context.Context) (sum SleepCounts, err error) {
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		counts, err := n.SleepCounts(ctx)
		if err != nil {
			return sum, err
		}
		sum.Sleeping += counts.Sleeping
		sum.Sleeps += counts.Sleeps
		sum.Wakes += counts.Wakes
	}
	return sum, nil
}

// WaitAsleep waits until the running brokers have replicas of each topic, and all of these replicas sleep.
func (c *Cluster) WaitAsleep(ctx context.Context, topics ...string) error {
	return Until(ctx, 50*time.Millisecond, "wait for replicas to sleep", func() error {
		for _, topic := range topics {
			found := 0
			for _, n := range c.Nodes {
				if !n.Running() {
					continue
				}
				s, err := n.TopicStatus(ctx, topic)
				if err != nil {
					return err
				}
				if i := slices.IndexFunc(s.Local, func(r Replica) bool { return !r.Sleeping }); i >= 0 {
					return fmt.Errorf("broker %d: %+v", n.ID, s.Local[i])
				}
				found += len(s.Local)
			}
			if found == 0 {
				return fmt.Errorf("no broker has a replica of %s", topic)
			}
		}
		return nil
	})
}

// awaitBurst blocks during every second interval of the given length, so that partitions can fall asleep. All clients
// of a load pause at the same time. It returns immediately if the length is 0.
func awaitBurst(length time.Duration) {
	if length == 0 {
		return
	}
	if phase := time.Duration(time.Now().UnixNano()) % (2 * length); phase >= length {
		time.Sleep(2*length - phase)
	}
}

// probeEnds repeatedly asks a broker for the end offsets, whether or not it is the leader. It may refuse, but it must
// not report an end below a record that was acknowledged before the request.
func (l *Load) probeEnds(ctx context.Context, cl *kgo.Client, broker int, every time.Duration) {
	for retry.Sleep(ctx, every) == nil {
		topic := kmsg.ListOffsetsRequestTopic{Topic: l.Topic}
		acked := make([]int64, l.Partitions)
		for p := range l.Partitions {
			acked[p] = l.ackedEnd[p].Load()
			latest := kmsg.NewListOffsetsRequestTopicPartition()
			latest.Partition, latest.Timestamp = p, -1
			topic.Partitions = append(topic.Partitions, latest)
		}
		req := kmsg.NewPtrListOffsetsRequest()
		req.Topics = append(req.Topics, topic)
		resp, err := req.RequestWith(ctx, cl.Broker(broker))
		if err != nil || len(resp.Topics) == 0 {
			continue
		}
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode == 0 && p.Offset < acked[p.Partition] {
				l.fault(fmt.Sprintf("broker %d reports the end offset %d for %s/%d after offset %d was acknowledged",
					broker, p.Offset, l.Topic, p.Partition, acked[p.Partition]-1))
			}
		}
	}
}
