package topology

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// CheckNewQueue refuses a queue or stream that a client of any protocol wants to create, if its virtual host has
// reached max-queues, or if it would share its dead-letter queue with a RocketMQ group. The argument pending counts the
// queues of that virtual host that the same request creates first. Concurrent requests are not counted.
func CheckNewQueue(img *meta.Image, q *meta.Queue, pending int) error {
	limit, limited := img.VHostLimit(q.VHost, meta.MaxQueuesLimit)
	if limited && img.QueueCountIn(q.VHost)+pending >= limit {
		return refusal.Errorf(refusal.Invalid, "cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached",
			q.Name, q.VHost, limit)
	}

	// A group has a retry topic from its first failed message on.
	if q.VHost == meta.DefaultVHost && !q.Stream && img.Queue(q.VHost, rocketmq.RetryPrefix+q.Name) != nil {
		return refusal.Errorf(refusal.Invalid, "cannot declare queue '%s': a RocketMQ consumer group has this name, "+
			"and both would dead-letter to '%s'", q.Name, options.DerivedName(options.DLQPrefix, q.Name))
	}
	return nil
}
