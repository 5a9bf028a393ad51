package teams

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// The suites delete most of what they create. The canaries are objects of every kind that stay for the whole test, so
// it is known what a member must find.
const (
	canary      = "canary" // the name of a topic, a group, a subject and so on
	canaryQueue = "canary-queue"
	canaryGroup = "canary-rocket" // of RocketMQ clients
	content     = "birdsong"      // what is in them; no request has this word
)

// target says where the canaries of a team are.
type target struct {
	team       string
	topicID    [16]byte
	zeroMQAddr string
}

// plantCanaries gives each team the same canaries. The search then asks for those of the first team.
func (s *search) plantCanaries(t *testing.T, teams []string) {
	for i, name := range teams {
		team := s.c.teams[name]
		topicID := plantKafka(t, team)
		plantAMQP(t, team)
		plantRocketMQ(t, team)
		plantHTTP(t, team)
		s.c.balsa(t, "user", "create", canary+"-"+name, "--vhost", name, "--password-file", s.c.passwordFile)
		port, err := s.c.BindZeroMQ(deadline(t), "--stream", canary, "--vhost", name)
		testkit.Must(t, err)
		if i == 0 {
			s.target = target{name, topicID, loopback(port)}
		}
	}
}

func plantKafka(t *testing.T, team harness.Team) (topicID [16]byte) {
	ctx := deadline(t)
	client := kafkaClient(t, []string{team.Brokers[0].KafkaAddr}, kgo.TransactionalID(canary), kgo.ClientID(canary),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	admin := kadm.NewClient(client)
	created, err := admin.CreateTopic(ctx, 1, -1, nil, canary)
	testkit.Must(t, err)

	testkit.Must(t, client.BeginTransaction())
	testkit.Must(t, client.ProduceSync(ctx, &kgo.Record{Topic: canary, Value: []byte(content)}).FirstErr())
	testkit.Must(t, client.EndTransaction(ctx, kgo.TryCommit))
	offsets := kadm.OffsetsList{{Topic: canary, LeaderEpoch: -1, Metadata: content}}.Offsets()
	testkit.Must(t, admin.CommitAllOffsets(ctx, canary, offsets))

	acls, err := admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:"+canary).Topics(canary).Operations(kadm.OpRead).
		ResourcePatternType(kadm.ACLPatternLiteral))
	testkit.Must(t, err)
	quotas, err := admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new(canary)}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e9}},
	}})
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(acls[0].Err, quotas[0].Err))
	return created.ID
}

// plantAMQP leaves a message in a bound queue, and a connection with a consumer of another queue.
func plantAMQP(t *testing.T, team harness.Team) {
	config := amqp.Config{Properties: amqp.Table{"connection_name": canary}}
	conn, err := amqp.DialConfig("amqp://"+team.Brokers[0].KafkaAddr, config)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	testkit.Must(t, err)

	for _, queue := range []string{canaryQueue, "canary-consumed"} {
		_, err = ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"note": content})
		testkit.Must(t, err)
	}
	testkit.Must(t, ch.ExchangeDeclare(canary, "direct", true, false, false, false, amqp.Table{"note": content}))
	testkit.Must(t, ch.QueueBind(canaryQueue, content, canary, false, nil))
	testkit.Must(t, ch.Publish(canary, content, false, false, amqp.Publishing{Body: []byte(content)}))
	_, err = ch.Consume("canary-consumed", content, false, false, false, false, nil)
	testkit.Must(t, err)
}

// plantRocketMQ leaves a client that is a producer and a consumer, until its heartbeat expires.
func plantRocketMQ(t *testing.T, team harness.Team) {
	client := rocketmqtest.Dial(t, team.Brokers[0].GatewayAddr)
	client.Must(wire.SendHeartbeat, wire.JSON(wire.Heartbeat{
		ClientID: content, Producers: []wire.Producer{{Group: canaryGroup}},
		Consumers: []wire.Consumer{{
			Group: canaryGroup, ConsumeType: "CONSUME_PASSIVELY", MessageModel: "CLUSTERING",
			From: "CONSUME_FROM_LAST_OFFSET", Subscriptions: []wire.Subscription{{Topic: canary, Expression: "*"}},
		}},
	}))
	client.Must(wire.UpdateConsumerOffset, nil,
		rocketmqtest.QueueFields(canaryGroup, canary, 0, wire.Int("commitOffset", 0))...)
}

func plantHTTP(t *testing.T, team harness.Team) {
	schema := fmt.Sprintf(`{"type": "fixed", "name": %q, "size": 1}`, content)
	for _, r := range []struct{ method, path, body string }{
		{http.MethodPost, "/registry/subjects/canary-value/versions", fmt.Sprintf(`{"schema": %q}`, schema)},
		{http.MethodPut, "/api/policies/%2F/canary", `{"pattern": "^canary-", "definition": {"max-length": 1000}}`},
	} {
		status, body := send(t, r.method, "http://"+team.Brokers[0].HTTPAddr+r.path, r.body)
		if status >= http.StatusMultipleChoices {
			t.Fatalf("%s %s: status %d: %s", r.method, r.path, status, body)
		}
	}
}
