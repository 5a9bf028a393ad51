package rocketmq_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func TestPullOutcomes(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	for _, body := range []string{"a", "b", "c"} {
		c.Send("orders", 0, body, "TAGS", body)
	}
	var first kadm.Offsets
	first.AddOffset("orders", 0, 1, -1)
	deleted, err := b.admin().DeleteRecords(t.Context(), first)
	testkit.Must(t, errors.Join(err, deleted.Error()))
	pull := func(topic string, offset int64, fields ...wire.Field) string {
		r := c.Do(wire.LitePullMessage, nil, rocketmqtest.PullFields("g", topic, 0, offset, fields...)...)
		return fmt.Sprint(r.Code, r.Int("nextBeginOffset"), r.Int("minOffset"), r.Int("maxOffset"),
			bodiesOf(c.Messages(r)))
	}
	inline := wire.Int("sysFlag", wire.PullHasSubscription)
	expectText(t, pull("orders", 1), "0 3 1 3 [b c]")
	expectText(t, pull("orders", 1, wire.Int("maxMsgNums", 1)), "0 2 1 3 [b]")
	expectText(t, pull("orders", 1, inline, wire.Text("subscription", "c || d")), "0 3 1 3 [c]")
	expectText(t, pull("orders", 1, inline, wire.Text("subscription", "d")), "20 3 1 3 []")
	expectText(t, pull("orders", 1, inline, wire.Text("subscription", "TAGS ="), wire.Text("expressionType", "SQL92")),
		"23 0 0 0 []")
	expectText(t, pull("orders", 3, noWait), "19 3 1 3 []")
	expectText(t, pull("orders", 3, wire.Int("suspendTimeoutMillis", 10)), "19 3 1 3 []")
	expectText(t, pull("orders", 0), "21 1 1 3 []")
	expectText(t, pull("orders", 4), "21 3 1 3 []")
	expectText(t, pull("missing", 0), "17 0 0 0 []")
	expectText(t, pull("%RETRY%g", 0, noWait), "19 0 0 0 []")
	expectText(t, routeOf(t, c, "%RETRY%g"), "[balsa 1 1 6]")

	waiting := c.Start(wire.PullMessage, nil, rocketmqtest.PullFields("g", "orders", 0, 3)...)
	b.awaitMetric("balsa_rocketmq_waiting_pulls", 1)
	c.Send("orders", 0, "d")
	expectText(t, bodiesOf(c.Messages(c.Await(waiting))), "[d]")

	offset := func(code wire.Code, fields ...wire.Field) string {
		return c.Must(code, nil, rocketmqtest.QueueFields("g", "orders", 0, fields...)...).Text("offset")
	}
	later := wire.Int("timestamp", time.Now().Add(time.Hour).UnixMilli())
	expectText(t, []string{
		offset(wire.GetMinOffset), offset(wire.GetMaxOffset),
		offset(wire.SearchOffsetByTimestamp, wire.Int("timestamp", 0)),
		offset(wire.SearchOffsetByTimestamp, later),
		offset(wire.SearchOffsetByTimestamp, later, wire.Text("boundaryType", "UPPER")),
	}, "[1 4 1 4 3]")
	earliest := c.Must(wire.GetEarliestStoreTime, nil, rocketmqtest.QueueFields("g", "orders", 0)...)
	expectText(t, earliest.Int("timestamp"), fmt.Sprint(c.Pull("g", "orders", 0, 1)[0].StoreTime))

	// A new group starts at the beginning only while the log has its beginning.
	expectCode(t, c.Do(wire.QueryConsumerOffset, nil, rocketmqtest.QueueFields("g", "orders", 0)...),
		wire.QueryNotFound, "")
	expectText(t, c.Must(wire.QueryConsumerOffset, nil, rocketmqtest.QueueFields("g", "orders", 1)...).Text("offset"),
		"0")
}

func TestPullsSeeOnlyCommittedTransactionsOfKafka(t *testing.T) {
	t.Parallel()
	b := start(t, 1, "transaction.state.log.num.partitions=1")[0]
	b.createTopic("orders", 1)
	c, kafka := b.dial(), b.kafkaClient(kgo.TransactionalID("t"), kgo.DefaultProduceTopic("orders"),
		kgo.TransactionTimeout(5*time.Minute))
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		testkit.Must(t, kafka.BeginTransaction())
		testkit.Must(t, kafka.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint(end))).FirstErr())
		expectText(t, len(c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("g", "orders", 0, 0, noWait)...).Body),
			"0")
		testkit.Must(t, kafka.EndTransaction(t.Context(), end))
	}
	var messages []wire.Message
	for offset := int64(0); len(messages) == 0; {
		response := c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("g", "orders", 0, offset)...)
		messages, offset = c.Messages(response), response.Int("nextBeginOffset")
		testkit.Must(t, response.Err())
	}
	expectText(t, fmt.Sprint(bodiesOf(messages), messages[0].Offset), "[true] 2")
}

func TestRuleR5PullFailsAtWhatClientsCannotDecode(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	long := strings.Repeat("n", wire.MaxTopic+1)
	b.createTopic(long, 1)
	b.createTopic("orders", 1, "max.message.bytes=30000000")
	kafka := b.kafkaClient(kgo.ProducerBatchMaxBytes(30_000_000), kgo.DefaultProduceTopic("orders"))
	testkit.Must(t, kafka.ProduceSync(t.Context(), &kgo.Record{Topic: long},
		kgo.StringRecord("before"), kgo.SliceRecord(make([]byte, wire.MaxBody+1)),
		kgo.StringRecord("after")).FirstErr())
	c := b.dial()
	expectCode(t, c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("g", long, 0, 0)...), wire.SystemError,
		"127 bytes")
	expectText(t, bodiesOf(c.Pull("g", "orders", 0, 0)), "[before]")
	expectCode(t, c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("g", "orders", 0, 1)...), wire.SystemError,
		"offset 1")
	expectText(t, bodiesOf(c.Pull("g", "orders", 0, 2)), "[after]")
}

func TestRuleR6OldSubscriptionsFilterNothing(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	c.Send("orders", 0, "a", "TAGS", "a")
	c.Send("orders", 0, "b", "TAGS", "b")
	pull := func(offset int64, kind string, version int) <-chan *wire.Command {
		return c.Start(wire.PullMessage, nil,
			rocketmqtest.PullFields("g", "orders", 0, offset, wire.Text("expressionType", kind),
				wire.Int("subVersion", version))...)
	}
	bodies := func(response <-chan *wire.Command) []string { return bodiesOf(c.Messages(c.Await(response))) }
	expectText(t, bodies(pull(0, "TAG", 5)), "[a b]")
	expectCode(t, c.Await(pull(0, "SQL92", 5)), wire.SubscriptionNotLatest, "")

	c.Join("client", "g", wire.Subscription{Topic: "orders", Type: "TAG", Expression: "a", Version: 5})
	expectText(t, bodies(pull(0, "TAG", 5)), "[a]")
	expectText(t, bodies(pull(0, "TAG", 6)), "[a b]")
	expectCode(t, c.Await(pull(0, "SQL92", 6)), wire.SubscriptionNotLatest, "")

	// A waiting pull follows a change of the subscription.
	waiting := pull(2, "TAG", 5)
	b.awaitMetric("balsa_rocketmq_waiting_pulls", 1)
	c.Join("client", "g", wire.Subscription{Topic: "orders", Type: "SQL92", Expression: "amount > 10", Version: 6})
	c.Send("orders", 0, "c", "amount", "11")
	expectText(t, bodies(waiting), "[c]")
}

func TestOffsetsAreThoseOfTheKafkaGroup(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	c.Send("orders", 0, "a")
	queue := func(fields ...wire.Field) []wire.Field { return rocketmqtest.QueueFields("g", "orders", 0, fields...) }
	committed := func() string { return c.Must(wire.QueryConsumerOffset, nil, queue()...).Text("offset") }
	c.OneWay(wire.UpdateConsumerOffset, nil, queue(wire.Int("commitOffset", 5))...)
	expectText(t, committed(), "5")
	c.Must(wire.PullMessage, nil,
		rocketmqtest.PullFields("g", "orders", 0, 0, wire.Int("sysFlag", wire.PullCommits),
			wire.Int("commitOffset", 6))...)
	expectText(t, committed(), "6")
	c.Must(wire.UpdateConsumerOffset, nil, queue(wire.Int("commitOffset", 7))...)
	offsets, err := b.admin().FetchOffsets(t.Context(), "g")
	testkit.Must(t, err)
	expectText(t, offsets["orders"][0].At, "7")
}

func TestRuleR3QueryOfAnOffsetGetsNoError(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	failed := c.Start(wire.QueryConsumerOffset, nil, rocketmqtest.QueueFields("", "orders", 0)...)
	b.awaitMetric("balsa_rocketmq_errors_total", 1)
	b.stop() // it sends all pending responses
	<-c.Closed
	if len(failed) > 0 {
		t.Errorf("the client received %+v", <-failed)
	}
}

func TestConsumersLetPartitionsSleep(t *testing.T) {
	t.Parallel()
	brokers := start(t, 2, "balsa.replica.sleep.ms=100")
	gateway, leader := brokers[0], brokers[1]
	gateway.placeTopic("orders", []int32{2}, []int32{2})
	c := gateway.dial()
	c.Send("orders", 0, "first")
	leader.awaitMetric("balsa_broker_awake_replicas", 0)
	wakes := leader.metric("balsa_broker_replica_wakes_total")

	var waiting []<-chan *wire.Command
	for queue, end := range []int64{1, 0} { // the second partition was never written
		fields := rocketmqtest.QueueFields("g", "orders", queue, wire.Int("timestamp", 0))
		expectText(t, c.Must(wire.GetMaxOffset, nil, fields...).Int("offset"), fmt.Sprint(end))
		c.Must(wire.SearchOffsetByTimestamp, nil, fields...)
		c.Must(wire.GetEarliestStoreTime, nil, fields...)
		tooFar := c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("g", "orders", queue, 5)...)
		expectCode(t, tooFar, wire.PullOffsetMoved, "")
		waiting = append(waiting, c.Start(wire.PullMessage, nil, rocketmqtest.PullFields("g", "orders", queue, end)...))
	}
	expectText(t, bodiesOf(c.Pull("g", "orders", 0, 0)), "[first]")
	gateway.awaitMetric("balsa_rocketmq_waiting_pulls", 2)
	expectText(t, leader.metric("balsa_broker_replica_wakes_total"), fmt.Sprint(wakes))

	for queue, response := range waiting {
		c.Send("orders", queue, "news")
		expectText(t, bodiesOf(c.Messages(c.Await(response))), "[news]")
	}
}
