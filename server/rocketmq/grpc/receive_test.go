package grpc_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// The request names the queue 0, which stays empty.
func TestConsumerReceivesFromAnyPartition(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 4)
	producer := b.kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	c := b.dial()
	c.expectNothing("billing", "orders")

	for partition := int32(1); partition < 4; partition++ {
		record := &kgo.Record{Topic: "orders", Partition: partition, Value: []byte("paid")}
		testkit.Must(t, producer.ProduceSync(t.Context(), record).FirstErr())
		m := c.receive("billing", "orders", 1)[0]
		expect(t, m.SystemProperties.QueueID, fmt.Sprint(partition))
	}
}

func TestMessageReturnsUntilItIsAcknowledged(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	c := b.dial()
	c.send("orders", "a")

	first := c.take(rocketmqtest.ReceiveRequest("billing", "orders", 50*time.Millisecond, time.Second), 1)[0]
	second := c.receive("billing", "orders", 1)[0]
	expect(t, []int32{first.SystemProperties.DeliveryAttempt, second.SystemProperties.DeliveryAttempt}, "[1 2]")
	c.expectNothing("billing", "orders")

	// Only the current receipt counts, and clients stop repeating a call only after this code.
	expectCode(t, c.Ack(c.ctx, "billing", first), messaging.InvalidReceiptHandle)
	expectCode(t, c.Postpone(c.ctx, "billing", first, 0), messaging.InvalidReceiptHandle)
	expectCode(t, c.Ack(c.ctx, "other", second), messaging.InvalidReceiptHandle)
	expectCode(t, c.Ack(c.ctx, "billing", first, second), messaging.MultipleResults)
	c.ack("billing", second)
	expectCode(t, c.Postpone(c.ctx, "billing", second, 0), messaging.InvalidReceiptHandle)
	c.expectNothing("billing", "orders")

	// Each group has its own ledger.
	expect(t, bodies(c.receive("shipping", "orders", 1)), "[a]")
}

func TestReceiptSurvivesAChangeOfTheInvisibleTime(t *testing.T) {
	b := start(t)
	c := b.dial()
	c.send("orders", "a")
	m := c.receive("billing", "orders", 1)[0]

	var changed messaging.ChangeInvisibleDurationResponse
	testkit.Must(t, c.Call(c.ctx, "ChangeInvisibleDuration", &messaging.ChangeInvisibleDurationRequest{
		Group: rocketmqtest.Name("billing"), Topic: m.Topic, ReceiptHandle: m.SystemProperties.ReceiptHandle,
	}, &changed))
	expect(t, changed.ReceiptHandle, m.SystemProperties.ReceiptHandle)
	expectCode(t, c.Postpone(c.ctx, "billing", m, 13*time.Hour), messaging.IllegalInvisibleTime)
	b.dial().ack("billing", m)
	c.expectNothing("billing", "orders")
}

func TestLongPollEndsBeforeItsDeadline(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	c := b.dial()
	c.expectNothing("billing", "orders")

	// The header is what the broker sees of a deadline. Without it, the call would outlast the test.
	c.Timeout = 200 * time.Millisecond
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second)
	defer cancel()
	messages, err := c.Receive(ctx, rocketmqtest.ReceiveRequest("billing", "orders", forever, time.Minute))
	testkit.Must(t, err)
	expect(t, bodies(messages), "[]")
}

func TestEachWaitingConsumerGetsItsOwnMessage(t *testing.T) {
	brokers := startCluster(t)
	brokers[0].createTopic("orders", 3)
	const consumers = 30
	received := make(chan string, consumers)
	var all sync.WaitGroup
	for i := range consumers {
		c, r := brokers[i%3].dial(), rocketmqtest.ReceiveRequest("billing", "orders", forever, time.Minute)
		r.BatchSize = 1
		all.Go(func() {
			for t.Context().Err() == nil {
				if messages, _ := c.Receive(c.ctx, r); len(messages) > 0 {
					received <- string(messages[0].Body)
					return
				}
			}
		})
	}

	producer, got := brokers[0].dial(), map[string]bool{}
	for i := range consumers {
		producer.send("orders", strconv.Itoa(i))
	}
	testkit.Until(t, "all have a message", func() bool { return len(received) == consumers })
	all.Wait()
	for range consumers {
		got[<-received] = true
	}
	expect(t, len(got), fmt.Sprint(consumers))
}

func TestOrderedGroupKeepsTheOrderOfEachMessageGroup(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	b.setGroup("billing", "balsa.rocketmq.ordered=true")
	c := b.dial()
	c.send("orders", "a/1", "a/2")
	first := c.receive("billing", "orders", 2)

	// Another message group passes the one that is busy.
	c.send("orders", "a/3", "b/1", "a/4")
	expect(t, bodies(c.receive("billing", "orders", 1)), "[b/1]")
	c.fail("billing", first[0])
	c.expectNothing("billing", "orders")

	// Repeated messages come one at a time, so that a failing one does not use up the attempts of the others.
	c.fail("billing", first[1])
	for _, want := range []string{"[a/1]", "[a/2]", "[a/3 a/4]"} {
		messages := c.receive("billing", "orders", 1)
		expect(t, bodies(messages), want)
		c.ack("billing", messages...)
	}
}

func TestFiltersSelectMessages(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	c := b.dial()
	for i, tag := range []string{"red", "green", "blue", ""} {
		m := rocketmqtest.Message("orders", strconv.Itoa(i))
		m.SystemProperties.Tag = tag
		m.UserProperties = []*messaging.Property{{Key: "price", Value: strconv.Itoa(10 * i)}}
		c.sendMessage(m)
	}

	for i, test := range []struct {
		filter messaging.Filter
		want   string
	}{
		{messaging.Filter{Type: messaging.FilterTag, Expression: "red || blue"}, "[0 2]"},
		{messaging.Filter{Type: messaging.FilterSQL, Expression: "price > 5 AND TAGS IS NOT NULL"}, "[1 2]"},
	} {
		r := rocketmqtest.ReceiveRequest(fmt.Sprint("group", i), "orders", forever, time.Second)
		r.FilterExpression = &test.filter
		expect(t, bodies(c.take(r, 2)), test.want)
	}

	// These clients do not compare the tags again, so a list that the broker cannot apply must not select everything.
	for _, filter := range []*messaging.Filter{
		{Expression: "red|blue"}, {Type: messaging.FilterSQL, Expression: "price >"},
	} {
		r := rocketmqtest.ReceiveRequest("invalid", "orders", forever, 0)
		r.FilterExpression = filter
		_, err := c.Receive(c.ctx, r)
		expectCode(t, err, messaging.IllegalFilterExpression)
	}
}

func TestMessageWithoutRetriesBecomesADeadLetter(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	b.setGroup("billing", "balsa.rocketmq.retries=1", "balsa.rocketmq.ordered=true")
	c := b.dial()
	c.send("orders", "a/1")
	for range 2 {
		c.fail("billing", c.receive("billing", "orders", 1)[0])
	}

	// The next message of the group follows the dead letter. A push consumer gives up by itself, and may say so twice.
	c.send("orders", "a/2")
	next := c.receive("billing", "orders", 1)[0]
	expect(t, string(next.Body), "a/2")
	for range 2 {
		testkit.Must(t, c.Do(c.ctx, "ForwardMessageToDeadLetterQueue",
			&messaging.ForwardMessageToDeadLetterQueueRequest{
				Group: rocketmqtest.Name("billing"), Topic: next.Topic,
				ReceiptHandle: next.SystemProperties.ReceiptHandle,
			}))
	}

	letters := c.receive("audit", "%DLQ%billing", 2)
	expect(t, bodies(letters), "[a/1 a/2]")
	expect(t, *letters[1].SystemProperties.DeadLetterQueue, "{orders "+next.SystemProperties.MessageID+"}")
	c.ack("audit", letters...)
	c.expectNothing("billing", "orders")
}

func TestMessageStaysWhileItsDeadLetterIsRefused(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	b.setGroup("billing", "balsa.rocketmq.retries=0")
	c := b.dial()
	c.send("orders", "first")
	c.fail("billing", c.receive("billing", "orders", 1)[0])
	testkit.Until(t, "there is a dead letter", func() bool {
		c.expectNothing("billing", "orders")
		letters, _ := c.Receive(c.ctx, rocketmqtest.ReceiveRequest("audit", "%DLQ%billing", forever, 0))
		return len(letters) > 0
	})

	b.limitQueue("%DLQ%billing", 1000)
	c.send("orders", string(make([]byte, 2000)))
	m := c.receive("billing", "orders", 1)[0]
	expectCode(t, c.Do(c.ctx, "ForwardMessageToDeadLetterQueue", &messaging.ForwardMessageToDeadLetterQueueRequest{
		Group: rocketmqtest.Name("billing"), Topic: m.Topic, ReceiptHandle: m.SystemProperties.ReceiptHandle,
	}), messaging.BodyTooLarge)
	c.fail("billing", m) // It is still open.
}

// limitQueue sets the size limit of a queue whose name Kafka does not allow.
func (b broker) limitQueue(name string, bytes int) {
	topics, err := b.admin().ListTopics(b.t.Context())
	testkit.Must(b.t, err)
	i := slices.IndexFunc(topics.Names(), func(topic string) bool {
		return strings.Contains(topic, strings.Split(name, "%")[1])
	})
	b.set(kmsg.ConfigResourceTypeTopic, topics.Names()[i], fmt.Sprint("max.message.bytes=", bytes))
}

// A redrive writes to the group's retry topic.
func TestGroupAlsoReadsItsRetryTopic(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	rocketmqtest.Dial(t, b.RocketMQAddress()).Send("%RETRY%billing", 0, "again", wire.PropertyRetryTopic, "orders")

	c := b.dial()
	m := c.receive("billing", "orders", 1)[0]
	expect(t, m.Topic.Name+" "+string(m.Body), "orders again")
	c.fail("billing", m)
	c.ack("billing", c.receive("billing", "orders", 1)...)
	c.expectNothing("billing", "orders")
}

// A share group stops at 2,000 unsettled records.
func TestManyInvisibleMessagesDoNotStopAPartition(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	const count = 20_000
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Topic: "orders", Value: []byte("x")}
	}
	testkit.Must(t, b.kafka().ProduceSync(t.Context(), records...).FirstErr())

	r := rocketmqtest.ReceiveRequest("billing", "orders", forever, time.Second)
	r.BatchSize = 256
	expect(t, len(b.dial().take(r, count)), fmt.Sprint(count))
}

func (b broker) awaitOffset(group, topic string, want int64) {
	b.t.Helper()
	adm := b.admin()
	testkit.UntilOK(b.t, "the committed offset", func() error {
		offsets, err := adm.FetchOffsets(b.t.Context(), group)
		if o, ok := offsets.Lookup(topic, 0); err == nil && (!ok || o.At != want) {
			err = fmt.Errorf("it is %d, want %d", o.At, want)
		}
		return err
	})
}

func TestGroupSharesItsOffsetWithOtherClients(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	adm, c := b.admin(), b.dial()
	c.send("orders", "0", "1", "2", "3")

	// The group continues where a pull consumer has stopped, and commits up to its first open message.
	offsets := kadm.OffsetsList{{Topic: "orders", At: 1, LeaderEpoch: -1}}.Offsets()
	testkit.UntilOK(t, "a commit", func() error { return adm.CommitAllOffsets(t.Context(), "billing", offsets) })
	messages := c.receive("billing", "orders", 3)
	expect(t, bodies(messages), "[1 2 3]")
	c.ack("billing", messages[0], messages[2])
	b.awaitOffset("billing", "orders", 2)

	// A reset replaces the ledger, also if the tool keeps the metadata.
	fetched, err := adm.FetchOffsets(t.Context(), "billing")
	testkit.Must(t, err)
	reset := fetched["orders"][0].Offset
	reset.At = 3
	testkit.Must(t, adm.CommitAllOffsets(t.Context(), "billing", kadm.OffsetsList{reset}.Offsets()))
	again := c.receive("billing", "orders", 1)
	expect(t, bodies(again), "[3]")
	expectCode(t, c.Postpone(c.ctx, "billing", messages[1], 0), messaging.InvalidReceiptHandle)
	c.ack("billing", again...)
	b.awaitOffset("billing", "orders", 4)

	_, err = adm.DeleteGroup(t.Context(), "billing")
	testkit.Must(t, err)
	expect(t, bodies(c.receive("billing", "orders", 4)), "[0 1 2 3]")
}

func TestGroupOfKafkaClientsIsRefused(t *testing.T) {
	b := start(t, "group.initial.rebalance.delay.ms=0")
	b.createTopic("orders", 1)
	c := b.dial()
	c.send("orders", "a")
	b.kafka(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders")).PollFetches(t.Context())

	_, err := c.Receive(c.ctx, rocketmqtest.ReceiveRequest("billing", "orders", forever, time.Minute))
	expectCode(t, err, messaging.Forbidden)
}

func TestLedgerSurvivesItsLeader(t *testing.T) {
	brokers := startCluster(t)
	brokers[0].createTopic("orders", 1)
	brokers[0].setGroup("billing", "balsa.rocketmq.ordered=true")
	leader := brokers[0].leaderOf("orders")
	old, other := brokers[leader].dial(), brokers[(leader+1)%3].dial()
	old.send("orders", "a/1", "b/1")
	messages := old.receive("billing", "orders", 2)
	old.ack("billing", messages[1])
	old.send("orders", "a/2")

	// One message stays settled, the other stays invisible and holds up its group, and its receipt works elsewhere.
	brokers[leader].Stop()
	other.expectNothing("billing", "orders")
	other.ack("billing", messages[0])
	expect(t, bodies(other.receive("billing", "orders", 1)), "[a/2]")
}

// leaderOf returns the index of the broker that leads a topic's first partition.
func (b broker) leaderOf(topic string) (index int) {
	adm := b.admin()
	testkit.UntilOK(b.t, "the leader", func() error {
		topics, err := adm.ListTopics(b.t.Context(), topic)
		if index = int(topics[topic].Partitions[0].Leader) - 1; err == nil && index < 0 {
			err = errors.New("there is none")
		}
		return err
	})
	return index
}

func TestLedgerSurvivesARestart(t *testing.T) {
	t.Parallel()
	settings := settingsWith(t, "log.dirs="+t.TempDir())
	b := broker{servertest.Start(t, settings), t}
	b.createTopic("orders", 1)
	c := b.dial()
	c.send("orders", "0", "1", "2")
	messages := c.receive("billing", "orders", 3)
	c.ack("billing", messages[1])
	b.Stop()

	c = broker{servertest.Start(t, settings), t}.dial()
	c.expectNothing("billing", "orders")
	c.fail("billing", messages[2])
	again := c.receive("billing", "orders", 1)
	expect(t, fmt.Sprint(bodies(again), again[0].SystemProperties.DeliveryAttempt), "[2] 2")
}

func TestResetAppliesToTheFirstMessageOfTheNextConsumer(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	adm, first := b.admin(), b.dial()
	first.send("orders", "0", "1", "2")
	request := rocketmqtest.ReceiveRequest("billing", "orders", forever, time.Second)
	request.BatchSize = 1
	first.take(request, 1)

	offsets := kadm.OffsetsList{{Topic: "orders", At: 2, LeaderEpoch: -1}}.Offsets()
	testkit.Must(t, adm.CommitAllOffsets(t.Context(), "billing", offsets))
	expect(t, bodies(b.dial().take(request, 1)), "[2]")
}

func TestMessagesWaitForThoseFromBeforeTheGroupWasOrdered(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	c := b.dial()
	c.send("orders", "a/1")
	old := c.receive("billing", "orders", 1)

	b.setGroup("billing", "balsa.rocketmq.ordered=true")
	c.send("orders", "a/2")
	c.expectNothing("billing", "orders")
	c.ack("billing", old...)
	expect(t, bodies(c.receive("billing", "orders", 1)), "[a/2]")
}
