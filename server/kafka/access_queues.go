package kafka

import (
	"fmt"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// checkShadowing rejects a new queue or stream if AMQP clients already use its name for an existing topic. The queue
// would otherwise receive the messages that are meant for that topic.
func checkShadowing(img *meta.Image, spec *cluster.TopicSpec) error {
	q, _ := meta.ParseQueue(spec.Name, spec.Configs) // a malformed setting is refused when the topic is created
	if q == nil {
		return nil
	}
	if t := img.Queue(q.VHost, q.Name); t != nil && t.Queue == nil && t.Name != spec.Name {
		return apiError(protocol.InvalidConfig, fmt.Sprintf("The queue name '%s' is taken: AMQP clients use it for the topic %s.", q.Name, t.Name))
	}
	return nil
}

// newQueues counts the queues and streams of one request by virtual host.
type newQueues map[string]int

// admit applies the checks of a declaration to a topic that is a new queue or stream.
func (n newQueues) admit(img *meta.Image, spec *cluster.TopicSpec) error {
	q, _ := meta.ParseQueue(spec.Name, spec.Configs) // a malformed setting is refused when the topic is created
	if q == nil || img.Topic(spec.Name) != nil {
		return nil
	}
	if err := topology.CheckNewQueue(img, q, n[q.VHost]); err != nil {
		return apiError(protocol.PolicyViolation, err.Error())
	}
	n[q.VHost]++
	return nil
}
