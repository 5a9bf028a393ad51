package gateway

import (
	"log/slog"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/clock"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// BatchOptions are the parts for clients that write and read whole batches on this broker's replicas, as Kafka's do.
type BatchOptions struct {
	// Replica returns this broker's replica of a partition.
	Replica func(meta.TopicID, int32) (*partition.Partition, bool)
	// Now is the clock for the timestamps of a topic, and QueueTime the clock for those of a queue.
	Now       func() time.Time
	QueueTime func() clock.TimeRange
	// PrepareQueue is called before an append to a queue. If it returns a channel, the append waits for its value, and
	// is refused if that is false.
	PrepareQueue func(meta.PartitionKey) <-chan bool
	// ExpectAdmission is called before a transactional or delayed append to a queue. It returns false if this broker
	// does not lead the queue.
	ExpectAdmission func(meta.PartitionKey) bool
	// CheckRoom is optional, and can refuse a batch for a queue that is at one of its limits.
	CheckRoom func(key meta.PartitionKey, b record.Batch, delayed bool) error
	Logger    *slog.Logger

	// Shares may be nil. Share groups are then refused.
	Shares *share.Service
}

func (o *BatchOptions) complete() bool {
	return o.Replica != nil && o.Now != nil && o.QueueTime != nil &&
		o.PrepareQueue != nil && o.ExpectAdmission != nil && o.Logger != nil
}

// resolvedTopics has the settings of the topics that were written since the metadata or the configuration changed.
type resolvedTopics struct {
	image    *meta.Image
	broker   *config.Broker
	settings sync.Map // *meta.Topic -> *config.Topic
}

// resolveTopic returns a topic's settings. It computes them once for each version of the metadata.
func (g *Gateway) resolveTopic(t *meta.Topic) *config.Topic {
	img, broker := g.o.Image(), g.o.Config()
	cache := g.resolved.Load()
	if cache == nil || cache.image != img || cache.broker != broker {
		cache = &resolvedTopics{image: img, broker: broker}
		g.resolved.Store(cache)
	}
	if known, ok := cache.settings.Load(t); ok {
		return known.(*config.Topic)
	}

	settings, err := config.ResolveTopic(t.Configs, broker)
	if err != nil {
		g.o.Batches.Logger.Warn("topic has settings that this version does not know", "topic", t.Name, "err", err)
	}
	cache.settings.Store(t, &settings)
	return &settings
}
