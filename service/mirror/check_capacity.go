package mirror

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/work"
)

// measure finds the size of each topic, which is the sum of its leaders' logs. The sizes stay unknown if a broker does
// not report them.
func (c *checker) measure(ctx context.Context) error {
	sizes := map[string]int64{}
	for _, o := range work.CallAll(c.source.brokers, func(broker int32) (kmsg.Response, error) {
		return c.source.ask(ctx, broker, kmsg.NewPtrDescribeLogDirsRequest())
	}) {
		resp, _ := o.Result.(*kmsg.DescribeLogDirsResponse)
		if o.Err != nil || resp.ErrorCode != 0 || len(resp.Dirs) == 0 {
			c.warn("Make sure that this cluster has enough disk space.",
				"The source does not report the sizes of its topics.")
			return ctx.Err()
		}
		for _, dir := range resp.Dirs {
			for _, t := range dir.Topics {
				name, visible := c.source.names.localTopic(t.Topic)
				for _, p := range t.Partitions {
					if visible && !p.IsFuture && c.all[name].isLeader(p.Partition, o.Node) {
						sizes[name] += p.Size
					}
				}
			}
		}
	}
	c.report.Bytes = new(int64)
	for i, t := range c.topics {
		c.report.Topics[i].Bytes = new(sizes[t.name])
		*c.report.Bytes += sizes[t.name]
	}
	return nil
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
	limit := func(setting string, need, allows int) {
		if need > allows {
			c.problem("Raise the limit, or copy fewer topics.", "The copies need %s=%d, but it is %d.",
				setting, need, allows)
		}
	}
	limit("balsa.max.topics", topics, settings.MaxTopics())
	limit("balsa.max.partitions", partitions, settings.MaxPartitions())
	limit("balsa.max.partitions.per.topic", largest, settings.MaxPartitionsPerTopic())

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
	for _, id := range node.LiveBrokers() {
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
