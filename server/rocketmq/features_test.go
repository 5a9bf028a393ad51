package rocketmq_test

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func endOf(c *rocketmqtest.Client, topic string, queue int) int64 {
	return c.Must(wire.GetMaxOffset, nil, rocketmqtest.QueueFields("g", topic, queue)...).Int("offset")
}

func TestDelaysAndRecall(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	began := time.Now().UnixMilli()
	hour := c.Send("orders", 2, "recalled", "UNIQ_KEY", "A", "TIMER_DELAY_SEC", "3600")
	c.Send("orders", 2, "kept", "UNIQ_KEY", "B", "TIMER_DELAY_SEC", "3600")
	level := c.Send("orders", 2, "level", "UNIQ_KEY", "C", "KEYS", "k", "DELAY", "1", "TIMER_DELAY_SEC", "3600")
	short := c.Send("orders", 1, "short", "UNIQ_KEY", "D", "TIMER_DELAY_MS", "50")
	c.Send("orders", 0, "past", "TIMER_DELIVER_MS", "1")
	c.Send("orders", 0, "zero", "DELAY", "0")
	expectText(t, []any{endOf(c, "orders", 0), level.Has("recallHandle"), level.Int("queueId")}, "[2 false 2]")

	for queue, delay := range map[int]int64{1: 50, 2: 1000} {
		if m := c.Pull("g", "orders", queue, 0)[0]; m.StoreTime < began+delay ||
			bytes.Contains(m.Properties, []byte("balsa-")) {
			t.Errorf("%s came after %d ms with %q", m.Body, m.StoreTime-began, m.Properties)
		}
	}
	m := c.Pull("g", "orders", 2, 0)[0]
	expectText(t, []string{string(m.Body), m.Properties.Text("UNIQ_KEY"), m.Properties.Text("KEYS")}, "[level C k]")

	recall := func(topic, handle string) *wire.Command {
		return c.Do(wire.RecallMessage, nil, wire.Text("topic", topic), wire.Text("recallHandle", handle))
	}
	forged, err := wire.ParseRecallHandle(hour.Text("recallHandle"))
	testkit.Must(t, err)
	forged.Offset++ // the place of the message "kept"
	recall("orders", forged.String())
	b.awaitMetric("balsa_queue_delayed_messages", 2)
	for range 2 {
		expectText(t, recall("orders", hour.Text("recallHandle")).Text("msgId"), "A")
	}
	b.awaitMetric("balsa_queue_delayed_messages", 1)
	expectCode(t, recall("orders", short.Text("recallHandle")), wire.IllegalOperation, "its delay is over")
	expectCode(t, recall("orders", "nonsense"), wire.IllegalOperation, "not a recall handle")

	var many []string
	for i := range 1000 {
		many = append(many, strconv.Itoa(i), "x")
	}
	for remark, properties := range map[string][]string{
		"must be an integer": {"DELAY", "soon"},
		"at most 365 days":   {"TIMER_DELAY_SEC", "9223372036854775807"},
		"the limit is 900":   append(many, "DELAY", "1"),
	} {
		expectCode(t, c.Do(wire.SendMessageV2, nil, rocketmqtest.SendFields("orders", 0, properties...)...),
			wire.MessageIllegal, remark)
	}
}

func sendBack(c *rocketmqtest.Client, group, topic string, at wire.Position, level, limit int) *wire.Command {
	return c.Do(wire.ConsumerSendBack, nil, wire.Text("group", group), wire.Text("originTopic", topic),
		wire.Int("offset", at), wire.Int("delayLevel", level), wire.Int("maxReconsumeTimes", limit))
}

func describeRetry(m wire.Message) string {
	return fmt.Sprintln(m.Topic, string(m.Body), m.Retries, m.Properties.Text("RETRY_TOPIC"),
		m.Properties.Text("UNIQ_KEY"),
		m.Properties.Text("TAGS"))
}

func TestRetriesEndInTheDeadLetterQueue(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	sent := c.Send("orders", 1, "hard", "UNIQ_KEY", "A", "TAGS", "red")
	first := c.Pull("g", "orders", 1, 0)[0]
	expectCode(t, sendBack(c, "g", "orders", first.Position, 1, 1), wire.Success, "")
	retried := c.Pull("g", "%RETRY%g", 0, 0)[0]
	expectText(t, describeRetry(retried), "%RETRY%g hard 1 orders A red\n")
	expectText(t, retried.Properties.Text("ORIGIN_MESSAGE_ID"), sent.Text("msgId"))

	expectCode(t, sendBack(c, "g", "orders", retried.Position, 0, 1), wire.Success, "")
	expectCode(t, sendBack(c, "g", "orders", first.Position, -1, 16), wire.Success, "")
	own := func(retries int, level string) {
		c.Must(wire.SendMessageV2, []byte("own"),
			append(rocketmqtest.SendFields("%RETRY%g", 0, "UNIQ_KEY", "B", "DELAY", level),
				wire.Int("j", retries), wire.Int("l", 3))...)
	}
	own(3, "6") // as an orderly consumer gives up
	var dead string
	for _, m := range c.Pull("operator", "%DLQ%g", 0, 0) {
		dead += describeRetry(m)
	}
	expectText(t, dead, "%DLQ%g hard 2 orders A red\n%DLQ%g hard 1 orders A red\n%DLQ%g own 3  B \n")
	b.awaitMetric("balsa_queue_ready_messages", 3)

	own(3, "5") // the last retry of a consumer whose send-back has failed
	// Without a level, the first retry waits for level 3.
	expectCode(t, sendBack(c, "g", "orders", first.Position, 0, 16), wire.Success, "")
	waiting := c.Pull("operator", "%DELAY%%RETRY%g", 0, 2)[0]
	expectText(t, []any{string(waiting.Body), waiting.Properties.Text("DELAY"), endOf(c, "%DLQ%g", 0)}, "[hard 3 3]")
	expectCode(t, sendBack(c, strings.Repeat("g", 121), "orders", first.Position, 0, 16), wire.SystemError,
		"at most 120 bytes")
}

func TestRuleR11SendBackCopiesOnlyWhatTheClientMayRead(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	root, alice := b.login("root"), b.login("alice")
	root.Send("private", 0, "private")
	root.Send("public", 0, "public")
	b.addACLs(kadm.NewACLs().Allow("User:alice").Topics("public").Groups("g", "jobs").Operations(kadm.OpRead))
	private, public := root.Pull("r", "private", 0, 0)[0].Position, root.Pull("r", "public", 0, 0)[0].Position

	expectCode(t, sendBack(alice, "g", "private", private, -1, 16), wire.NoPermission, `topic "private"`)
	const topicBit = 1 << 50
	expectCode(t, sendBack(alice, "g", "public", public^topicBit, -1, 16), wire.SystemError, "has no message")
	expectCode(t, sendBack(alice, "g", "public", public+1, -1, 16), wire.SystemError, "has no message")
	expectCode(t, alice.Do(wire.ViewMessageByID, nil, wire.Int("offset", private), wire.Text("topic", "private")),
		wire.NoPermission, "")
	expectCode(t, sendBack(alice, "g", "public", public, -1, 16), wire.Success, "")
	expectText(t, bodiesOf(root.Pull("r", "%DLQ%g", 0, 0)), "[public]")

	// The dead-letter queue of an AMQP queue is not open to a group with the same name.
	b.createTopic("jobs", 1, `balsa.queue={"durable":true}`, "message.timestamp.type=LogAppendTime",
		"cleanup.policy=delete")
	expectCode(t, sendBack(alice, "jobs", "public", public, -1, 16), wire.NoPermission, "%DLQ%jobs")

	// No permission lets a group join the dead letters of a queue that has retries.
	b.createTopic("mails", 1, `balsa.queue={"durable":true,"arguments":{"x-retries":1}}`,
		"message.timestamp.type=LogAppendTime", "cleanup.policy=delete")
	expectCode(t, sendBack(root, "mails", "public", public, -1, 16), wire.NoPermission, `the queue "mails"`)
}

func lockBody(client string, queues ...int32) []byte {
	body := wire.LockRequest{Group: "g", ClientID: client}
	for _, id := range queues {
		body.Queues = append(body.Queues, wire.MessageQueue{BrokerName: "balsa", Topic: "orders", QueueID: id})
	}
	return wire.JSON(body)
}

func lock(t *testing.T, c *rocketmqtest.Client, client string, queues ...int32) (granted []int32) {
	var response wire.LockResponse
	testkit.Must(t, wire.ReadJSON(c.Must(wire.LockBatch, lockBody(client, queues...)).Body, &response))
	for _, q := range response.Granted {
		granted = append(granted, q.QueueID)
	}
	return granted
}

func TestRuleR7LockOutlivesItsConnection(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	b.createTopic("orders", 2)
	first, second := b.dial(), b.dial()
	expectText(t, lock(t, first, "a", 0, 2), "[0]")
	first.Close()
	b.awaitMetric("balsa_rocketmq_connections", 1)
	expectText(t, lock(t, second, "b", 0, 1), "[1]")

	b.stop()
	b.launch()
	testkit.Must(t, b.WaitReady(t.Context()))
	c := b.dial()
	expectText(t, lock(t, c, "c", 0, 1), "[]")
	c.Must(wire.UnlockBatch, lockBody("a", 0, 1))
	expectText(t, lock(t, c, "c", 0, 1), "[0]")
}

// The offset that a pull carries waits for newer ones, unless an unlock needs it.
func TestRuleR8UnlockWaitsForEarlierCommits(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c, admin := b.dial(), b.admin()
	c.Send("orders", 0, "a")
	for offset := range int64(2) {
		lock(t, c, "a", 0)
		c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("g", "orders", 0, 0,
			wire.Int("sysFlag", wire.PullCommits), wire.Int("commitOffset", offset))...)
		c.Must(wire.UnlockBatch, lockBody("a", 0))
		committed, err := admin.FetchOffsets(t.Context(), "g")
		if got, ok := committed.Lookup("orders", 0); err != nil || !ok || got.At != offset {
			t.Fatalf("after the unlock, the offset is %+v, want %d: %v", got, offset, err)
		}
	}
}

func sendHalf(c *rocketmqtest.Client, topic string, queue int, id string, properties ...string) *wire.Command {
	properties = append(properties, "UNIQ_KEY", id, "TRAN_MSG", "true", "PGROUP", rocketmqtest.ProducerGroup)
	return c.Do(wire.SendMessageV2, []byte("body of "+id),
		append(rocketmqtest.SendFields(topic, queue, properties...), wire.Int("f", wire.SysHalf))...)
}

func decide(c *rocketmqtest.Client, id string, outcome int) *wire.Command {
	return c.Do(wire.EndTransaction, nil, wire.Text("producerGroup", rocketmqtest.ProducerGroup),
		wire.Text("msgId", id),
		wire.Int("commitOrRollback", outcome))
}

func joinProducers(c *rocketmqtest.Client, id string) {
	c.Must(wire.SendHeartbeat, wire.JSON(wire.Heartbeat{
		ClientID:  id,
		Producers: []wire.Producer{{Group: rocketmqtest.ProducerGroup}},
	}))
}

const checkTime = "CHECK_IMMUNITY_TIME_IN_SECONDS"

func TestTransactions(t *testing.T) {
	t.Parallel()
	brokers := start(t, 2)
	sender, other := brokers[0].dial(), brokers[1].dial()
	for _, id := range []string{"committed", "rolled-back", "unknown"} {
		expectText(t, sendHalf(sender, "orders", 3, id, checkTime, "3600", "KEYS", "k").Text("transactionId"), id)
	}
	expectCode(t, sendHalf(sender, "payments", 1, "elsewhere", checkTime, "3600"), wire.Success, "")
	expectText(t, endOf(sender, "orders", 3), "0")
	expectCode(t, decide(sender, "rolled-back", wire.SysRollback), wire.Success, "")
	expectCode(t, decide(sender, "unknown", 0), wire.Success, "")
	expectCode(t, decide(sender, "rolled-back", wire.SysCommit), wire.Success, "")
	expectCode(t, decide(other, "committed", wire.SysCommit), wire.Success, "")
	expectCode(t, decide(other, "elsewhere", wire.SysCommit), wire.Success, "")
	m := other.Pull("g", "orders", 3, 0)[0]
	expectText(t, []any{string(m.Body), m.Properties.Text("KEYS"), m.Properties.Get("TRAN_MSG") == nil},
		"[body of committed k true]")
	expectText(t, bodiesOf(other.Pull("g", "payments", 1, 0)), "[body of elsewhere]")

	// The sender dies before it decides, and a producer at the other broker is asked.
	expectCode(t, sendHalf(sender, "orders", 3, "orphan", checkTime, "1", "color", "red"), wire.Success, "")
	sender.Close()
	joinProducers(other, "other")
	check := other.Await(other.Requests)
	m = other.Messages(check)[0]
	expectText(t, []any{
		check.Code, check.Text("msgId"), m.Topic, m.Queue, string(m.Body),
		m.Properties.Text("PGROUP"), m.Properties.Text("color"),
	}, "[39 orphan orders 3 body of orphan producers red]")
	expectCode(t, decide(other, "orphan", wire.SysCommit), wire.Success, "")
	expectText(t, bodiesOf(other.Pull("g", "orders", 3, 1)), "[body of orphan]")
	expectText(t, endOf(other, "orders", 3), "2")

	expectCode(t, sendHalf(other, "orders", 0, ""), wire.MessageIllegal, "needs an ID")
	expectCode(t, sendHalf(other, "orders", 4, "x"), wire.SystemError, "no queue 4")
}

func TestRuleR10ClientsCannotReachAnotherTopicThroughAHalfQueue(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	root, alice, spy := b.login("root"), b.login("alice"), b.login("spy")
	root.Send("orders", 0, "first")
	b.addACLs(kadm.NewACLs().Allow("User:alice").Topics("orders").Operations(kadm.OpWrite))
	expectCode(t, sendHalf(alice, "orders", 0, "A"), wire.NoPermission, rocketmqtest.ProducerGroup)
	b.addACLs(kadm.NewACLs().Allow("User:alice").TransactionalIDs(rocketmqtest.ProducerGroup).Operations(kadm.OpWrite))

	// A client can claim to be in any producer group, but receives checks only with the permission for that group.
	// Each check goes to a random producer, so a few checks could all miss the spy by chance.
	joinProducers(spy, "spy")
	for i := range 24 {
		expectCode(t, sendHalf(alice, "orders", 0, strconv.Itoa(i), checkTime, "0"), wire.Success, "")
		testkit.Until(t, "a check is sent", func() bool { return len(alice.Requests)+len(spy.Requests) > i })
		expectText(t, len(spy.Requests), "0")
	}

	topics, err := b.admin().ListTopics(t.Context())
	testkit.Must(t, err)
	refused := 0
	for name := range topics {
		if strings.HasPrefix(name, "-HALF-") || strings.HasPrefix(name, "-CHECK-") {
			err := b.kafkaClient().ProduceSync(t.Context(), &kgo.Record{Topic: name}).FirstErr()
			expectText(t, err, kerr.InvalidTopicException.Error())
			refused++
		}
	}
	expectText(t, refused, "2")
	expectCode(t, root.Do(wire.SendMessageV2, nil, rocketmqtest.SendFields("%HALF%producers", 0)...), wire.NoPermission,
		"only brokers")
}

func TestReplyReachesItsClientThroughAnyBroker(t *testing.T) {
	t.Parallel()
	brokers := start(t, 2)
	asker := brokers[0].dial()
	joinProducers(asker, "asker")
	for _, b := range brokers {
		server := b.dial()
		fields := rocketmqtest.SendFields(wire.ReplyTopic, 0, "REPLY_TO_CLIENT", "asker", "CORRELATION_ID", "7")
		sent := server.Start(wire.SendReplyMessageV2, []byte("pong"), fields...)
		push := asker.Await(asker.Requests)
		expectText(t, []any{
			push.Code, string(push.Body),
			wire.Properties(push.Bytes("properties")).Text("CORRELATION_ID"),
		}, "[326 pong 7]")
		asker.Answer(push, wire.Success, nil)
		expectCode(t, server.Await(sent), wire.Success, "")

		fields = rocketmqtest.SendFields(wire.ReplyTopic, 0, "REPLY_TO_CLIENT", "nobody")
		expectCode(t, server.Do(wire.SendReplyMessageV2, nil, fields...), wire.SystemError, "is not connected")
	}
}

// The Go client sends requests without a heartbeat before them.
func TestReplyReachesAClientBeforeItsFirstHeartbeat(t *testing.T) {
	t.Parallel()
	brokers := start(t, 2)
	request := rocketmqtest.SendFields("requests", 0, "REPLY_TO_CLIENT", "asker")
	expectReplies := func(to *rocketmqtest.Client) {
		t.Helper()
		for _, b := range brokers {
			server := b.dial()
			fields := rocketmqtest.SendFields(wire.ReplyTopic, 0, "REPLY_TO_CLIENT", "asker")
			sent := server.Start(wire.SendReplyMessageV2, []byte("pong"), fields...)
			testkit.Until(t, "the reply is pushed or refused", func() bool { return len(to.Requests)+len(sent) > 0 })
			if len(to.Requests) > 0 {
				to.Answer(to.Await(to.Requests), wire.Success, nil)
			}
			expectCode(t, server.Await(sent), wire.Success, "")
		}
	}
	sender := brokers[0].dial()
	expectCode(t, sender.Do(wire.SendMessageV2, []byte("ping"), request...), wire.Success, "")
	expectReplies(sender)

	// A client that passes on the request of another one does not get its replies.
	owner := brokers[1].dial()
	joinProducers(owner, "asker")
	expectCode(t, sender.Do(wire.SendMessageV2, []byte("ping"), request...), wire.Success, "")
	expectReplies(owner)
}
