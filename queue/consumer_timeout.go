package queue

import (
	"cmp"
	"math"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// NoTimeout is the consumer timeout that never ends. The current time can be added to it.
const NoTimeout = time.Duration(math.MaxInt64 / 2)

// ConsumerTimeout returns how long the consumers of a queue may leave a message unacknowledged. It is the lower one of the queue's
// x-consumer-timeout and its policy's consumer-timeout, or the broker's setting if the queue has neither.
func (s *Service) ConsumerTimeout(vhost, name string) time.Duration {
	img := s.node.Image()
	var own, ofPolicy time.Duration
	if t := img.Queue(vhost, name); t != nil && t.Queue != nil {
		_, policy := img.PolicyOf(t)
		own, ofPolicy = TimeoutOf(t.Queue.Arguments[meta.ConsumerTimeout]), TimeoutOf(policy["consumer-timeout"])
	}
	return cmp.Or(min(own, ofPolicy), own, ofPolicy, s.node.Config().AMQPConsumerTimeout(), NoTimeout)
}

// TimeoutOf reads a value of x-consumer-timeout. It returns 0 for anything but a positive number of milliseconds.
func TimeoutOf(value any) time.Duration {
	ms, _ := fieldtable.Integer(value)
	return time.Duration(min(max(ms, 0), NoTimeout.Milliseconds())) * time.Millisecond
}
