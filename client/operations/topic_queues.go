package operations

import (
	"context"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// TopicQueue names the queue or stream that a topic stores. The queue's name differs from the topic's name if the
// virtual host is not "/", or if the queue's name is not a valid Kafka topic name, such as %DLQ%mails.
type TopicQueue struct {
	Name  string `json:"name"`
	VHost string `json:"vhost"`
	Type  string `json:"type"` // classic, quorum or stream
	// Temporary is true if the queue is exclusive or not durable. Its only replica stays on the broker that declared
	// it.
	Temporary bool `json:"temporary,omitempty"`
	// MessageTTL is the queue's time to live for messages in milliseconds, from its arguments or a policy. It is nil if
	// the queue has none. Only AddMessageTTLs is sure to set it.
	MessageTTL *int64 `json:"message_ttl,omitempty"`
}

// Retention describes how long a queue keeps a message. The topic's retention settings do not apply to unacknowledged
// messages.
func (q TopicQueue) Retention() string {
	const text = "until acknowledged"
	if q.MessageTTL == nil {
		return text
	}
	const most = math.MaxInt64 / int64(time.Millisecond)
	return fmt.Sprintf("%s or expired (TTL %v)", text, time.Duration(min(*q.MessageTTL, most))*time.Millisecond)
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
	if len(topics) > describedAtOnce {
		if queues, ok := queuesOfManyTopics(ctx, adm, topics); ok {
			return queues, nil
		}
	}
	queues := map[string]*TopicQueue{}
	refused := map[string]bool{}
	for some := range slices.Chunk(topics, describedAtOnce) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, topic := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{meta.QueueConfig, meta.StreamConfig},
			})
		}
		resp, err := firstResponse(ctx, adm.Kafka.Request, func() kmsg.Request { return new(*req) })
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
		if plain := q.Stream() && q.Name == meta.PlainName(q.Topic); topics[q.Topic] && !plain {
			queues[q.Topic] = &q.TopicQueue
		}
	}
}

// queuesOfManyTopics is QueuesOfTopics with one request to the management API, which is much faster than describing
// each topic. It returns false if the broker does not report which topics are declared.
func queuesOfManyTopics(ctx context.Context, adm Client, topics []string) (map[string]*TopicQueue, bool) {
	type listed struct {
		TopicQueue
		Topic    string `json:"topic"`
		Declared *bool  `json:"declared"`
	}
	all, err := ListQueues[listed](ctx, adm, "name,vhost,type,topic,temporary,declared,message_ttl", topics)
	if err != nil || len(all) == 0 || all[0].Declared == nil {
		return nil, false
	}
	queues := make(map[string]*TopicQueue, len(topics))
	for _, topic := range topics {
		queues[topic] = nil
	}
	for i := range all {
		if _, wanted := queues[all[i].Topic]; wanted && *all[i].Declared {
			queues[all[i].Topic] = &all[i].TopicQueue
		}
	}
	maps.DeleteFunc(queues, func(_ string, q *TopicQueue) bool { return q == nil })
	return queues, true
}

// AddMessageTTLs completes a result of QueuesOfTopics. It ignores errors.
func AddMessageTTLs(ctx context.Context, adm Client, queues map[string]*TopicQueue) {
	if len(queues) > describedAtOnce {
		return // queuesOfManyTopics has set the TTLs.
	}
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	type listed struct {
		Topic string `json:"topic"`
		TTL   *int64 `json:"message_ttl"`
	}
	all, _ := ListQueues[listed](ctx, adm, "topic,message_ttl", sortedKeys(queues))
	for _, row := range all {
		if q := queues[row.Topic]; q != nil {
			q.MessageTTL = row.TTL
		}
	}
}

// ListQueues returns the comma-separated columns of the management API's list of queues, for the given topics. If there
// are many topics, the result has all queues.
func ListQueues[Row any](ctx context.Context, adm Client, columns string, topics []string) (all []Row, err error) {
	const maxQueryBytes = 12 << 10
	path := "/api/queues?columns=" + columns
	if len(topics) > describedAtOnce {
		err = adm.API().Get(ctx, path, &all)
		return all, err
	}
	for len(topics) > 0 {
		var query strings.Builder
		asked := 0
		for ; asked < len(topics) && query.Len() < maxQueryBytes; asked++ {
			query.WriteString("&topic=" + url.QueryEscape(topics[asked]))
		}
		var some []Row
		if err := adm.API().Get(ctx, path+query.String(), &some); err != nil {
			return all, err
		}
		all, topics = append(all, some...), topics[asked:]
	}
	return all, nil
}
