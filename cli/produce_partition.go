package cli

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
)

// partitionKey is the key of a record's context under which toPartition keeps the partition.
type partitionKey struct{}

// toPartition returns the context with which a record is produced to the partition that it names. A record that names none (-1) goes where its
// key says. The record itself cannot carry the choice to the partitioner, because the client writes its own choice into Record.Partition.
func toPartition(ctx context.Context, r *kgo.Record) context.Context {
	if r.Partition < 0 {
		return ctx
	}
	return context.WithValue(ctx, partitionKey{}, r.Partition)
}

// explicitPartitioner sends records where toPartition says.
type explicitPartitioner struct{ byKey kgo.Partitioner }

func newExplicitPartitioner() kgo.Partitioner {
	return explicitPartitioner{kgo.StickyKeyPartitioner(nil)}
}

func (p explicitPartitioner) ForTopic(topic string) kgo.TopicPartitioner {
	return &explicitTopicPartitioner{p.byKey.ForTopic(topic)}
}

type explicitTopicPartitioner struct{ kgo.TopicPartitioner }

func requestedPartition(r *kgo.Record) (partition int32, ok bool) {
	partition, ok = r.Context.Value(partitionKey{}).(int32)
	return partition, ok
}

func (p *explicitTopicPartitioner) RequiresConsistency(r *kgo.Record) bool {
	_, ok := requestedPartition(r)
	return ok || p.TopicPartitioner.RequiresConsistency(r)
}

func (p *explicitTopicPartitioner) Partition(r *kgo.Record, n int) int {
	if to, ok := requestedPartition(r); ok {
		return int(to) // the client refuses one that the topic lacks
	}
	return p.TopicPartitioner.Partition(r, n)
}

func (p *explicitTopicPartitioner) OnNewBatch() {
	if next, ok := p.TopicPartitioner.(kgo.TopicPartitionerOnNewBatch); ok {
		next.OnNewBatch()
	}
}
