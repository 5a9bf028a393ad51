package rocketmq_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// A queue would discard a message with expiration=0 at once, and hold one with this x-delay for a day.
func TestPropertiesDoNotDirectQueues(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	with := func(more ...string) []string { return append(more, "expiration", "0", "x-delay", "86400000") }
	expect := func(topic string, queue int) wire.Message {
		t.Helper()
		m := c.Pull("g", topic, queue, 0)[0]
		expectText(t, []string{m.Properties.Text("expiration"), m.Properties.Text("x-delay")}, "[0 86400000]")
		return m
	}
	headers := func(topic string) (names string) {
		fetches := b.kafkaClient(kgo.ConsumeTopics(topic)).PollRecords(t.Context(), 1)
		testkit.Must(t, fetches.Err())
		for _, h := range fetches.Records()[0].Headers {
			names += h.Key + " "
		}
		return names
	}
	c.Send("plain", 0, "plain", with()...)
	expectText(t, headers("plain"), "rocketmq expiration x-delay ")
	b.createTopic("jobs", 1, queueSettings(`{"durable":true}`)...)
	c.Send("jobs", 0, "queued", with()...)
	expectText(t, headers("jobs"), "rocketmq balsa-property-expiration balsa-property-x-delay ")

	plain := expect("plain", 0).Position
	expectCode(t, sendBack(c, "g", "plain", plain, -1, 16), wire.Success, "")
	expectCode(t, sendBack(c, "g", "plain", plain, 1, 16), wire.Success, "")
	c.Send("orders", 1, "delayed", with("TIMER_DELAY_MS", "1")...)
	expectCode(t, sendHalf(c, "orders", 2, "A", with()...), wire.Success, "")
	expectCode(t, decide(c, "A", wire.SysCommit), wire.Success, "")
	expect("orders", 1)
	expect("orders", 2)
	expect("%RETRY%g", 0)
	expect("%DLQ%g", 0)
	b.awaitMetric("balsa_queue_ready_messages", 2) // in jobs and in %DLQ%g
}

func queueSettings(declaration string) []string {
	return []string{"balsa.queue=" + declaration, "message.timestamp.type=LogAppendTime", "cleanup.policy=delete"}
}

// Whatever size is acknowledged must also reach the topic.
func TestForwardedMessagesFitTheirTopic(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	b.createTopic("small", 2, "max.message.bytes=10000")
	for queue, kind := range [][]string{{"TIMER_DELAY_MS", "1"}, {"TRAN_MSG", "true"}} {
		fields := rocketmqtest.SendFields("small", queue,
			append(kind, "UNIQ_KEY", "A", "large", strings.Repeat("x", 2000))...)
		size := 8000
		expectCode(t, c.Do(wire.SendMessageV2, make([]byte, size), fields...), wire.MessageIllegal, "max.message.bytes")
		for c.Do(wire.SendMessageV2, make([]byte, size), fields...).Code != wire.Success {
			if size--; size < 7500 {
				t.Fatalf("%v: a message that fits is refused", kind)
			}
		}
		if kind[0] == "TRAN_MSG" {
			expectCode(t, decide(c, "A", wire.SysCommit), wire.Success, "")
		}
		if got := len(c.Pull("g", "small", queue, 0)[0].Body); got != size {
			t.Errorf("%v: got %d bytes, want %d", kind, got, size)
		}
	}

	c.Send("orders", 0, strings.Repeat("x", 20_000))
	c.Must(wire.SendMessageV2, nil, rocketmqtest.SendFields("%RETRY%g", 0)...)
	topics, err := b.admin().ListTopics(t.Context())
	testkit.Must(t, err)
	for name := range topics {
		if strings.HasPrefix(name, "-RETRY-") {
			_, err := b.admin().AlterTopicConfigs(t.Context(),
				[]kadm.AlterConfig{{Name: "max.message.bytes", Value: new("10000")}}, name)
			testkit.Must(t, err)
		}
	}
	expectCode(t, sendBack(c, "g", "orders", c.Pull("g", "orders", 0, 0)[0].Position, 1, 16), wire.MessageIllegal,
		"max.message.bytes")
}

func TestRetriesObeyDenyRules(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	root, alice := b.login("root"), b.login("alice")
	root.Send("orders", 0, "hard")
	root.Send("private", 0, "first")
	at := root.Pull("r", "orders", 0, 0)[0].Position
	b.addACLs(kadm.NewACLs().Allow("User:alice").Topics("orders").Groups("a", "b", "c").Operations(kadm.OpRead))
	b.addACLs(kadm.NewACLs().Deny("User:alice").Topics("%DLQ%a", "%RETRY%b", "private").Operations(kadm.OpWrite))
	giveUp := func(group string) *wire.Command {
		return alice.Do(wire.SendMessageV2, nil,
			append(rocketmqtest.SendFields("%RETRY%"+group, 0), wire.Int("j", 99))...)
	}
	expectCode(t, giveUp("a"), wire.NoPermission, "%DLQ%a")
	expectCode(t, sendBack(alice, "a", "orders", at, -1, 16), wire.NoPermission, "%DLQ%a")
	expectCode(t, sendBack(alice, "b", "orders", at, 1, 16), wire.NoPermission, "%RETRY%b")
	expectCode(t, root.Do(wire.GetRoute, nil, wire.Text("topic", "%DLQ%a")), wire.TopicNotExist, "")
	expectCode(t, sendBack(alice, "a", "orders", at, 1, 16), wire.Success, "")
	expectCode(t, sendBack(alice, "b", "orders", at, -1, 16), wire.Success, "")

	b.createTopic("dead", 1, queueSettings(`{"name":"%DLQ%c","durable":true,`+
		`"arguments":{"x-dead-letter-exchange":"","x-dead-letter-routing-key":"private"}}`)...)
	expectCode(t, giveUp("c"), wire.NoPermission, "%DLQ%c")
	expectCode(t, sendBack(alice, "c", "orders", at, -1, 16), wire.NoPermission, "%DLQ%c")
}

func TestQuotasCoverAllRequestsWithMessages(t *testing.T) {
	t.Parallel()
	// The windows are so long that nothing leaves them during the test.
	b := startSecured(t, "super.users=User:ANONYMOUS;User:root;User:query;User:view;User:back;User:decide;User:delay",
		"quota.window.size.seconds=600")
	root := b.login("root")
	root.Send("orders", 0, strings.Repeat("x", 100_000), "UNIQ_KEY", "A")
	at := root.Pull("r", "orders", 0, 0)[0].Position
	limited := func(user, quota string, rate float64) *rocketmqtest.Client {
		_, err := b.admin().AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: &user}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: quota, Value: rate}},
		}})
		testkit.Must(t, err)
		return b.login(user)
	}
	for _, x := range []struct {
		user, quota string
		code        wire.Code
	}{
		{"query", "consumer_byte_rate", wire.QueryMessage},
		{"view", "consumer_byte_rate", wire.ViewMessageByID},
		{"back", "producer_byte_rate", wire.ConsumerSendBack},
	} {
		fields := []wire.Field{
			wire.Text("topic", "orders"), wire.Text("key", "A"), wire.Int("offset", at), wire.Text("group", "g"),
			wire.Text("originTopic", "orders"), wire.Int("delayLevel", -1),
		}
		limited(x.user, x.quota, 1).Must(x.code, nil, fields...)
		again := b.dial()
		again.Sign(x.user, secretOf(x.user))
		expectCode(t, again.Do(x.code, nil, fields...), wire.ServiceNotAvailable, x.quota)
	}

	expectCode(t, sendHalf(root, "orders", 0, "B", checkTime, "3600"), wire.Success, "")
	c := limited("delay", "controller_mutation_rate", 0.001)
	c.Send("first", 0, "overdraws the quota")
	expectCode(t, c.Do(wire.SendMessageV2, nil, rocketmqtest.SendFields("orders", 0, "DELAY", "1")...),
		wire.ServiceNotAvailable, "controller_mutation_rate")
	expectCode(t, sendHalf(c, "orders", 0, "C", "DELAY", "1"), wire.ServiceNotAvailable, "controller_mutation_rate")
	root.Send("orders", 0, "declares the queue", "DELAY", "1")
	c.Send("orders", 0, "needs no new queue", "DELAY", "1")

	c = limited("decide", "producer_byte_rate", 1)
	c.Must(wire.EndTransaction, make([]byte, 100_000), wire.Text("producerGroup", rocketmqtest.ProducerGroup),
		wire.Text("msgId", "B"), wire.Int("commitOrRollback", wire.SysCommit))
	b.awaitMetric("balsa_rocketmq_throttled_seconds_total", 600)
}

// Other producers need the memory while a sender pauses for its quota.
func TestThrottledSenderReservesNoMemory(t *testing.T) {
	t.Parallel()
	b := start(t, 1, "quota.window.size.seconds=600")[0]
	_, err := b.admin().AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new(rocketmqtest.ProducerGroup)}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1}},
	}})
	testkit.Must(t, err)
	b.dial().Send("orders", 0, strings.Repeat("x", 100_000))
	b.awaitMetric("balsa_rocketmq_throttled_seconds_total", 600)
	b.awaitMetric(`balsa_memory_used_bytes{pool="publishes"}`, 0)
}

func TestCreatedTopicsAcceptLargeMessages(t *testing.T) {
	t.Parallel()
	c := start(t, 1)[0].dial()
	body := strings.Repeat("x", 5<<20)
	expectArrival := func(topic string) wire.Position {
		t.Helper()
		m := c.Pull("reader", topic, 0, 0)[0]
		if len(m.Body) != len(body) {
			t.Errorf("pulled %d bytes from %s, want %d", len(m.Body), topic, len(body))
		}
		return m.Position
	}

	// The name decides between a topic, a stream and a queue.
	for _, prefix := range []string{"plain-", "ns%", wire.DLQPrefix} {
		c.Must(wire.UpdateAndCreateTopic, nil, wire.Text("topic", prefix+"admin"), wire.Int("readQueueNums", 1),
			wire.Int("writeQueueNums", 1))
		for _, topic := range []string{prefix + "admin", prefix + "send"} {
			c.Send(topic, 0, body)
			expectArrival(topic)
		}
	}

	// These messages pass through queues that the broker declares.
	c.Send("half", 0, body, "TRAN_MSG", "true", "UNIQ_KEY", "A")
	expectCode(t, decide(c, "A", wire.SysCommit), wire.Success, "")
	expectArrival("half")
	c.Send("delayed", 0, body, "TIMER_DELAY_MS", "1")
	at := expectArrival("delayed")
	expectCode(t, sendBack(c, "g", "delayed", at, 1, 16), wire.Success, "")
	expectArrival("%RETRY%g")
	expectCode(t, sendBack(c, "g", "delayed", at, -1, 16), wire.Success, "")
	expectArrival("%DLQ%g")
}
