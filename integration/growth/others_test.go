package growth

import (
	"crypto/sha256"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit/streamstest"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// This file sends the creating requests other than those with which the kinds are filled.

// othersOf returns the sorted names of a kind's requests in others.
func othersOf(kind Kind) (names []string) {
	for _, front := range []Requests{Kafka, AMQP, RocketMQ, Management, Registry, Operator} {
		for _, name := range namesIn(front.Creates[kind]) {
			if _, ok := others[name]; ok {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}

func (c *client) post(path string, body any) error {
	return c.http(http.MethodPost, path, body, io.Discard)
}

// inTransaction calls f with a new epoch of the spare transactional ID, which aborts the previous transaction.
func (c *client) inTransaction(f func(*kmsg.InitProducerIDResponse) error) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = new(spareName), 60_000
	for {
		resp, err := req.RequestWith(c.ctx, c.kafka)
		if err != nil {
			return err
		}
		if resp.ErrorCode == 0 {
			return f(resp)
		}
		if resp.ErrorCode != kerr.ConcurrentTransactions.Code {
			return coded(resp.ErrorCode, nil)
		}
	}
}

func commitInTransaction(c *client, name string) error {
	return c.inTransaction(func(p *kmsg.InitProducerIDResponse) error {
		add := kmsg.AddOffsetsToTxnRequest{
			TransactionalID: spareName, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: name,
		}
		if _, err := add.RequestWith(c.ctx, c.kafka); err != nil {
			return err
		}
		topics, err := c.admin.ListTopics(c.ctx, baseTopic)
		if err != nil {
			return err
		}

		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID, req.Group = spareName, name
		req.ProducerID, req.ProducerEpoch = p.ProducerID, p.ProducerEpoch
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: baseTopic, TopicID: topics[baseTopic].ID,
			Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1),
		}}
		resp, err := req.RequestWith(c.ctx, c.kafka)
		if err != nil {
			return err
		}
		return coded(resp.Topics[0].Partitions[0].ErrorCode, nil)
	})
}

// sendBack returns the first message of the spare topic for a group, which creates the group's topic for retries.
func sendBack(c *client, group string) error {
	if err := c.rocketMQ(wire.SendMessageV2, []byte("x"), rocketmqtest.SendFields(spareTopic, 0)...); err != nil {
		return err
	}
	at := c.rocket.Pull(spareName, spareTopic, 0, 0)[0].Position
	return c.rocketMQ(wire.ConsumerSendBack, nil, wire.Text("group", group), wire.Int("offset", at))
}

// newOrSpare creates an object of the management API and returns its name, or that of the spare one if it is refused.
func (c *client) newOrSpare(prefix, name string, body any) string {
	if c.put(prefix+name, body) != nil {
		return spareName
	}
	return name
}

func definitions(name string) any {
	return fields{"queues": []fields{{"name": name, "vhost": "/", "durable": true, "arguments": fields{}}}}
}

// resets counts the partitions in which the spare group has got an offset from InvokeResetOffset.
var resets atomic.Int32

// curveKey returns a text of the length and the alphabet of a public key.
func curveKey(name string) string {
	var key []byte
	for _, b := range sha256.Sum256([]byte(name)) {
		key = append(key, 'a'+b%26)
	}
	return strings.Repeat("0", 8) + string(key)
}

// others has the creators by the names of their requests.
var others = map[string]creator{
	"Metadata": {codeOnly: true, create: func(c *client, name string) error {
		req := kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
		resp, err := req.RequestWith(c.ctx, c.kafka)
		if err != nil || resp.Topics[0].ErrorCode == kerr.LeaderNotAvailable.Code {
			return err
		}
		return coded(resp.Topics[0].ErrorCode, nil)
	}},
	"TxnOffsetCommit": {codeOnly: true, create: commitInTransaction},
	"PUT /api/parameters/{component}/{vhost}/{name}": {create: func(c *client, name string) error {
		return c.put("/api/parameters/federation-upstream/%2F/"+name, fields{"value": fields{"uri": "amqp://"}})
	}},
	"StreamsGroupHeartbeat": {create: func(c *client, name string) error {
		join := streamstest.New(c.t, c.kafka, name, "member", baseTopic).Join
		join.Topology.Subtopologies = []streamstest.Subtopology{{SubtopologyID: "0", SourceTopics: []string{baseTopic}}}
		resp, err := join.RequestWith(c.ctx, c.kafka.SeedBrokers()[0])
		if err != nil {
			return err
		}
		return coded(resp.ErrorCode, resp.ErrorMessage)
	}},
	"AlterShareGroupOffsets": {create: func(c *client, name string) error {
		req := kmsg.AlterShareGroupOffsetsRequest{GroupID: name, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic: baseTopic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: -1}},
		}}}
		resp, err := req.RequestWith(c.ctx, c.kafka)
		if err != nil {
			return err
		}
		return coded(resp.ErrorCode, resp.ErrorMessage)
	}},

	"exchange.bind": {create: func(c *client, name string) error {
		return c.amqp(func(ch *rabbit.Channel) error {
			return ch.ExchangeBind("amq.direct", name, "amq.topic", false, nil)
		})
	}},

	"UpdateAndCreateTopic": {create: func(c *client, name string) error {
		return c.rocketMQ(wire.UpdateAndCreateTopic, nil,
			wire.Text("topic", name), wire.Int("readQueueNums", 8), wire.Int("writeQueueNums", 8))
	}},
	"SendMessage": {create: func(c *client, name string) error {
		return c.rocketMQ(wire.SendMessageV2, []byte("x"), rocketmqtest.SendFields(name, 0)...)
	}},
	"SendBatchMessage": {create: func(c *client, name string) error {
		batch := (&wire.Message{Body: []byte("x")}).AppendToBatch(nil)
		return c.rocketMQ(wire.SendBatchMessage, batch, rocketmqtest.SendFields(name, 0)...)
	}},
	"ConsumerSendBack": {create: sendBack},
	"UpdateSubscriptionGroup": {create: func(c *client, name string) error {
		return c.rocketMQ(wire.UpdateSubscriptionGroup, wire.JSON(wire.DefaultGroupConfig(name)))
	}},
	"UpdateConsumerOffset": {create: func(c *client, name string) error {
		commit := rocketmqtest.QueueFields(name, baseTopic, 0, wire.Int("commitOffset", 0))
		return c.rocketMQ(wire.UpdateConsumerOffset, nil, commit...)
	}},
	"PullMessage": {codeOnly: true, create: func(c *client, name string) error {
		// The answer to a pull says nothing about its commit, so the offset is read back.
		_ = c.rocketMQ(wire.PullMessage, nil, rocketmqtest.PullFields(name, baseTopic, 0, 0,
			wire.Int("sysFlag", wire.PullCommits), wire.Int("commitOffset", 0))...)
		query := rocketmqtest.QueueFields(name, baseTopic, 0, wire.Text("setZeroIfNotFound", "false"))
		err := c.rocketMQ(wire.QueryConsumerOffset, nil, query...)
		if err != nil && strings.Contains(err.Error(), "no offset") {
			return errors.Join(kerr.PolicyViolation, err)
		}
		return err
	}},
	"InvokeResetOffset": {create: func(c *client, _ string) error {
		return c.rocketMQ(wire.InvokeResetOffset, nil, wire.Text("group", spareName), wire.Text("topic", baseTopic),
			wire.Int("timestamp", 0), wire.Int("queueId", resets.Add(1)%basePartitions), wire.Int("offset", 0))
	}},

	"PUT /api/queues/{vhost}/{name}": {create: func(c *client, name string) error {
		return c.put("/api/queues/%2F/"+name, fields{"durable": true})
	}},
	"POST /api/definitions": {create: func(c *client, name string) error {
		return c.post("/api/definitions", definitions(name))
	}},
	"POST /api/definitions/{vhost}": {create: func(c *client, name string) error {
		return c.post("/api/definitions/%2F", definitions(name))
	}},
	"PUT /api/exchanges/{vhost}/{name}": {create: func(c *client, name string) error {
		return c.put("/api/exchanges/%2F/"+name, fields{"type": "direct", "arguments": fields{"note": text(name)}})
	}},
	"POST /api/bindings/{vhost}/e/{source}/{kind}/{target}": {create: func(c *client, name string) error {
		return c.post("/api/bindings/%2F/e/amq.topic/q/"+baseQueue, fields{"routing_key": name})
	}},
	"PUT /api/operator-policies/{vhost}/{name}": {create: func(c *client, name string) error {
		return c.put("/api/operator-policies/%2F/"+name, policy(name))
	}},
	"PUT /api/users/{user}": {create: func(c *client, name string) error {
		return c.put("/api/users/"+name, fields{"password": name, "tags": ""})
	}},
	"PUT /api/permissions/{vhost}/{user}": {create: func(c *client, name string) error {
		path := "/api/permissions/" + c.newOrSpare("/api/vhosts/", name, fields{}) + "/" + spareName
		return c.put(path, fields{"configure": "a", "write": "a", "read": "a"})
	}},
	"PUT /api/topic-permissions/{vhost}/{user}": {create: func(c *client, name string) error {
		return c.put("/api/topic-permissions/%2F/"+spareName, fields{"exchange": name, "write": "a", "read": "a"})
	}},
	"POST /api/vhosts/{vhost}/deletion/protection": {create: func(c *client, name string) error {
		return c.post("/api/vhosts/"+c.newOrSpare("/api/vhosts/", name, fields{})+"/deletion/protection", nil)
	}},

	"PUT config/{subject}": {create: func(c *client, name string) error {
		return c.put("/registry/config/"+name, fields{"compatibility": "NONE"})
	}},
	"PUT mode/{subject}": {create: func(c *client, name string) error {
		return c.put("/registry/mode/"+name, fields{"mode": "READONLY"})
	}},

	"POST /v1/zeromq/keys": {create: func(c *client, name string) error {
		return c.post("/v1/zeromq/keys?user="+spareName+"&key="+curveKey(name), nil)
	}},
}
