package rocketmq

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// sweepInterval is how long the gateway may remember a deleted topic.
const sweepInterval = time.Minute

// sweep periodically drops the statistics and the cached offsets of deleted topics, until the server closes.
func (s *Server) sweep() {
	for retry.Sleep(s.ctx, sweepInterval) == nil {
		s.traffic.Sweep(func(topic string) bool {
			space, name := s.spaceOf(topic)
			return space.RocketMQTopic(s.node.Image(), name) == nil
		}, func(team string) bool { return !s.node.Image().HasVHost(team) })
		s.offsets.Sweep(func(topic meta.TopicID) bool { return s.node.Image().TopicByID(topic) == nil })
	}
}
