package topology

import (
	"context"
	"errors"
	"strconv"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// EnsureTopic creates a topic for RocketMQ clients in a virtual host, unless its name exists there.
func EnsureTopic(ctx context.Context, node *cluster.Node, vhost, name string, partitions int32) error {
	for {
		changed := node.Changed()
		if node.Image().RocketMQTopic(vhost, name) != nil {
			return nil
		}
		spec := rocketMQSpec(node.Image(), vhost, name, partitions)
		_, errs := node.Admin.CreateTopics(ctx, []admin.TopicSpec{spec}, false)
		if !errors.Is(errs[0], meta.ErrTopicExists) {
			return errs[0]
		}
		select { // another broker has just created the topic, and this broker's metadata may not show it yet
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// rocketMQSpec describes a plain topic if Kafka's rules allow the name, and otherwise a declared stream. Both have the
// broker's retention.
func rocketMQSpec(img *meta.Image, vhost, name string, partitions int32) admin.TopicSpec {
	stream := meta.Queue{
		Name: name, VHost: vhost, Durable: true, Stream: true,
		Arguments: map[string]any{"x-queue-type": "stream"},
	}
	spec := admin.TopicSpec{
		Name: img.NewTopicName(stream.Key()), Partitions: partitions, ReplicationFactor: -1,
		Configs: map[string]string{"max.message.bytes": strconv.Itoa(rpc.MaxMessage)},
	}
	plain := meta.Qualify(vhost, name)
	if vhost != meta.DefaultVHost && meta.ValidateName(name) == nil {
		spec.Name = plain
	}
	if spec.Name != plain {
		if partitions > 1 {
			stream.Arguments["x-partitions"] = int64(partitions)
		}
		setting, declaration := stream.Config()
		spec.Configs[setting] = declaration
	}
	return spec
}
