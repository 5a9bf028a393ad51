package mirror

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// measure finds the size of each topic, which is the sum of its leaders' logs. The sizes stay unknown if a broker does
// not report them.
func (c *checker) measure(ctx context.Context) error {
	index := map[string]int{}
	for i, t := range c.topics {
		index[t.name] = i
	}
	var mu sync.Mutex // guards sizes and known
	sizes, known := make([]int64, len(c.topics)), true
	err := eachBroker(c.source.brokers, func(broker int32) error {
		answer, err := c.source.ask(ctx, broker, kmsg.NewPtrDescribeLogDirsRequest())
		if err != nil {
			return err
		}
		resp := answer.(*kmsg.DescribeLogDirsResponse)
		mu.Lock()
		defer mu.Unlock()
		known = known && resp.ErrorCode == 0 && len(resp.Dirs) > 0
		for _, dir := range resp.Dirs {
			for _, t := range dir.Topics {
				i, selected := index[t.Topic]
				for _, p := range t.Partitions {
					if selected && !p.IsFuture && c.topics[i].isLeader(p.Partition, broker) {
						sizes[i] += p.Size
					}
				}
			}
		}
		return nil
	})
	if err != nil || !known {
		c.warn("Make sure that this cluster has enough disk space.",
			"The source does not report the sizes of its topics.")
		return ctx.Err()
	}
	c.report.Bytes = new(int64)
	for i := range sizes {
		c.report.Topics[i].Bytes = &sizes[i]
		*c.report.Bytes += sizes[i]
	}
	return nil
}

func (t *sourceTopic) isLeader(partition, broker int32) bool {
	return partition >= 0 && int(partition) < len(t.leaders) && t.leaders[partition] == broker
}

// checkCapacity compares what the copies need with this cluster's brokers, limits and free disk space.
func (c *checker) checkCapacity(ctx context.Context, local *kgo.Client) {
	settings := c.service.node.Config()
	factor := int(c.config.ReplicationFactor)
	if factor < 0 {
		factor = int(settings.DefaultReplicationFactor())
	}
	if factor < 0 {
		factor = min(3, len(c.img.Brokers))
	}
	if factor > len(c.img.Brokers) {
		c.problem("Add brokers, or lower --replication-factor.", "Each copy would have %s, but this cluster has %s.",
			humanize.Plural(factor, "replica"), humanize.Plural(len(c.img.Brokers), "broker"))
	}

	topics, partitions, largest, bytes := c.img.TopicCount(), c.img.PartitionCount, 0, int64(0)
	for _, t := range c.report.Topics {
		if c.img.Topic(t.Topic) != nil {
			continue
		}
		topics++
		partitions += t.Partitions
		largest = max(largest, t.Partitions)
		if t.Bytes != nil {
			bytes += *t.Bytes * int64(factor)
		}
	}
	for _, l := range []struct {
		setting      string
		need, allows int
	}{
		{"balsa.max.topics", topics, settings.MaxTopics()},
		{"balsa.max.partitions", partitions, settings.MaxPartitions()},
		{"balsa.max.partitions.per.topic", largest, settings.MaxPartitionsPerTopic()},
	} {
		if l.need > l.allows {
			c.problem("Raise the limit, or copy fewer topics.", "The copies need %s=%d, but it is %d.", l.setting,
				l.need, l.allows)
		}
	}

	const remedy = "Add disk space or brokers, or shorten the retention at the source."
	switch free, known := c.freeBytes(ctx, local); {
	case !known:
		c.warn("", "The free disk space of this cluster is unknown, because a broker did not report it.")
	case bytes > free:
		c.problem(remedy, "The copies need %s with their replicas, but only %s are free.", humanize.Bytes(bytes),
			humanize.Bytes(free))
	case bytes > free/5*4:
		c.warn(remedy, "The copies need %s of the %s that are free.", humanize.Bytes(bytes), humanize.Bytes(free))
	}
}

// freeBytes returns the disk space that this cluster's live brokers can still use for records.
func (c *checker) freeBytes(ctx context.Context, local *kgo.Client) (free int64, known bool) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	node := c.service.node
	for id := range c.img.Brokers {
		if id != node.Self() && !node.Alive(id) {
			continue
		}
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // Without topics, the response describes only the disk.
		resp, err := req.RequestWith(ctx, local.Broker(int(id)))
		if err != nil || len(resp.Dirs) == 0 || resp.Dirs[0].TotalBytes <= 0 {
			return 0, false
		}
		disk := resp.Dirs[0]
		free += max(0, disk.UsableBytes-node.Config().DiskMinFree(disk.TotalBytes))
	}
	return free, true
}
