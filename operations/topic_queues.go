package operations

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// QueueRetention describes how long the topic of a queue keeps a message. The topic's retention settings do not apply to unacknowledged messages.
const QueueRetention = "until acknowledged"

// TopicQueue names the queue or stream that a topic stores. The queue's name differs from the topic's name if the
// virtual host is not "/", or if the queue's name is not a valid Kafka topic name, such as %DLQ%mails.
type TopicQueue struct {
	Name  string `json:"name"`
	VHost string `json:"vhost"`
	Type  string `json:"type"` // classic, quorum or stream
	// Temporary is true if the queue is exclusive or not durable. Its only replica stays on the broker that declared
	// it.
	Temporary bool `json:"temporary,omitempty"`
}

// Stream reports whether the topic was declared as a stream. A stream keeps its messages as any topic does.
func (q TopicQueue) Stream() bool { return q.Type == "stream" }

// QueueOfSettings returns the queue or stream that a topic with these settings stores, or nil for a plain topic.
func QueueOfSettings(topic string, settings map[string]string) *TopicQueue {
	declared := map[string]string{}
	for _, name := range []string{meta.QueueConfig, meta.StreamConfig} {
		if value := settings[name]; value != "" {
			declared[name] = value
		}
	}
	q, err := meta.ParseQueue(topic, declared)
	if err != nil || q == nil {
		return nil
	}
	return &TopicQueue{Name: q.Name, VHost: q.VHost, Type: q.Type(), Temporary: q.Run != 0}
}

// describedAtOnce bounds the topics of one DescribeConfigs request.
const describedAtOnce = 2000

// QueuesOfTopics returns the queue or stream that each of the topics stores, by topic name. Plain and missing topics
// are omitted.
func QueuesOfTopics(ctx context.Context, adm Client, topics ...string) (map[string]*TopicQueue, error) {
	queues := map[string]*TopicQueue{}
	refused := map[string]bool{}
	for some := range slices.Chunk(topics, describedAtOnce) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, topic := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{meta.QueueConfig, meta.StreamConfig},
			})
		}
		resp, err := adm.Kafka.Request(ctx, AnyBroker{Request: req})
		if err != nil {
			return queues, err
		}
		for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			if r.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				refused[r.ResourceName] = true
			}
			settings := map[string]string{}
			for _, c := range r.Configs {
				settings[c.Name] = TextOf(c.Value)
			}
			if q := QueueOfSettings(r.ResourceName, settings); q != nil {
				queues[r.ResourceName] = q
			}
		}
	}
	if len(refused) > 0 {
		addListedQueues(ctx, adm, refused, queues)
	}
	return queues, nil
}

// addListedQueues finds the queues of topics for a user who lacks the DescribeConfigs permission. It uses the
// management API, which needs only Describe but always lists every queue.
func addListedQueues(ctx context.Context, adm Client, topics map[string]bool, queues map[string]*TopicQueue) {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	var all []struct {
		TopicQueue
		Topic string `json:"topic"`
	}
	_ = adm.API().Get(ctx, "/api/queues?columns=name,vhost,type,topic", &all) // Apache Kafka has neither this API nor queues
	for _, q := range all {
		if plain := q.Stream() && q.Name == q.Topic; topics[q.Topic] && !plain {
			queues[q.Topic] = &q.TopicQueue
		}
	}
}
