package clitest

import (
	"errors"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestStatusAndDescribeShowDroppedMessages(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare short -a x-max-length=1")
	c.feed("publish --queue short", "a\nb\nc\n")
	c.must("queue purge short --yes")
	c.awaits("queue describe short", "dropped since the brokers started: 2 maxlen, 1 purged")

	// A mandatory message returns to its publisher, so it does not count.
	conn, err := amqp.Dial("amqp://" + address)
	testkit.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testkit.Must(t, err)
	for _, mandatory := range []bool{true, false, false} {
		testkit.Must(t, ch.Publish("amq.fanout", "", mandatory, false, amqp.Publishing{}))
	}
	testkit.Must(t, ch.Close())
	c.must("cluster status", "2 at queue short", "2 at exchange amq.fanout")
}

func TestRefusalIsCountedOnlyIfThePublisherDoesNotLearnOfIt(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare full -a x-max-length=0 -a x-overflow=reject-publish")
	conn, err := amqp.Dial("amqp://" + address)
	testkit.Must(t, err)
	defer conn.Close()
	open := func() *amqp.Channel {
		ch, err := conn.Channel()
		testkit.Must(t, err)
		return ch
	}

	confirmed := open()
	testkit.Must(t, confirmed.Confirm(false))
	outcome, err := confirmed.PublishWithDeferredConfirm("", "full", false, false, amqp.Publishing{})
	testkit.Must(t, err)
	transactional := open()
	testkit.Must(t, transactional.Tx())
	testkit.Must(t, transactional.Publish("", "full", false, false, amqp.Publishing{}))
	if outcome.Wait() || transactional.TxCommit() == nil {
		t.Fatal("a full queue has accepted a message")
	}

	plain := open()
	for range 3 {
		testkit.Must(t, plain.Publish("", "full", false, false, amqp.Publishing{}))
	}
	c.awaits("queue describe full", "dropped since the brokers started: 3 refused")
	c.must("queue describe full", "dropped since the brokers started: 3 refused")
}

func TestKafkaProducerDelaysARecordInAnyQueue(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare jobs")
	cl, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.DefaultProduceTopic("jobs"))
	testkit.Must(t, err)
	defer cl.Close()
	produce := func(value, delay string) error {
		headers := []kgo.RecordHeader{{Key: "trace"}, {Key: "balsa-delay", Value: []byte(delay)}}
		return cl.ProduceSync(t.Context(), &kgo.Record{Value: []byte(value), Headers: headers}).FirstErr()
	}

	testkit.Must(t, produce("later", "3600000"))
	testkit.Must(t, produce("now", "0"))
	if err := produce("invalid", "soon"); !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("a record with an invalid delay got %v, want %v", err, kerr.InvalidRecord)
	}
	c.awaits("queue list", "jobs classic 1 1")
	c.must("get jobs", "now")
}

func TestStreamOfAZeroMQEndpointKeepsItsMessages(t *testing.T) {
	t.Parallel()
	c, _, port := withZeroMQ(t)
	c.must("zeromq bind " + port + " --stream events")
	c.must("topic describe events", "retention.ms -1")
}

func TestLookingAtAMessageIsNoFailedDelivery(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare jobs --retries 3")
	c.feed("publish --queue jobs", "a\nb\n")
	c.must("get jobs --all", "a b")
	c.must("get jobs --follow --count 2", "a b")
	c.awaits("queue list", "jobs classic 2 0 0 0")

	c.must("queue declare once --retries 1 --retry-delay 1ms")
	c.feed("publish --queue once", "a\n")
	c.must("get once --fail", "a")
	c.must("get once --fail --follow --count 1", "a")
	c.awaits("queue list", "%DLQ%once") // The first dead-lettered message creates it.
	c.awaits("queue peek %DLQ%once", "a")

	// Without retries, a failure still counts toward the delivery limit.
	c.must("queue declare limited -a x-queue-type=quorum -a x-delivery-limit=0")
	c.feed("publish --queue limited", "a\nb\nc\n")
	c.must("get limited --fail -n 2", "a b")
	c.printsExactly("get limited --ack --all", "c\n", "")
}

func TestDeclaringATopicAsAStreamLiftsOnlyAnInheritedRetention(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("topic create events")
	c.must("topic create brief -c retention.ms=60000")
	c.must("queue declare events brief -a x-queue-type=stream")
	c.must("topic describe events", "retention.ms -1")
	c.must("topic describe brief", "retention.ms 60000")
}

func TestShareGroupKeepsARecordAtTheDefaultDeliveryLimit(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("topic create renders")
	c.feed("produce renders", "poison\n")
	c.must("config set --group workers share.auto.offset.reset=earliest")

	cl, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ShareGroup("workers"), kgo.ConsumeTopics("renders"))
	testkit.Must(t, err)
	defer cl.Close()
	for range 5 {
		records := cl.PollRecords(t.Context(), 1).Records()
		if len(records) != 1 {
			t.Fatalf("a poll returned %d records, want 1", len(records))
		}
		records[0].Ack(kgo.AckRelease)
		testkit.Must(t, cl.FlushAcks(t.Context()))
	}
	c.awaits("queue list", "%FAILED%renders classic 1")
	c.must("get %FAILED%renders", "poison")
}

func TestFullQueueIsNamedToAProducerOrCounted(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare full -a x-max-length=0 -a x-overflow=reject-publish")
	c.send("full --acks 0", "a\n")
	c.awaits("queue describe full", "1 refused")
	if _, said := c.send("full --timeout 2s", "a\n"); strings.Contains(said, "min.insync.replicas") {
		t.Errorf("a full queue made produce say %q, want no advice on replicas", said)
	}
}
