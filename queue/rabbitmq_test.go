package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

func succeeds(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func keyOf(s *Service, queue string) meta.PartitionKey {
	return meta.PartitionKey{Topic: s.node.Image().Queue("/", queue).ID}
}

// setForCluster changes a setting of all brokers, and waits until it applies.
func setForCluster(t *testing.T, s *Service, name, value string) {
	t.Helper()
	before := s.node.Config()
	succeeds(t, s.node.Change(t.Context(), meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{name: &value}})...)
	until(t, name+" applies", func() bool { return s.node.Config() != before })
}

// kafkaBatch is a batch of a Kafka client with one record, which has one header.
func kafkaBatch(body, header, value string) record.Batch {
	var b record.Builder
	b.Add(time.Now().UnixMilli(), nil, []byte(body), record.Header{Key: []byte(header), Value: []byte(value)})
	return b.Build()
}

func TestKafkaHeadersDoNotLoseADeadLetter(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	succeeds(t, s.DeclareExchange(t.Context(), Exchange{VHost: "/", Name: "dlx", Type: "fanout"}))
	declared(t, s, "mails", fieldtable.Table{"x-dead-letter-exchange": "dlx"})
	succeeds(t, s.Bind(t.Context(), Binding{VHost: "/", Source: "dlx", Target: "dead"}, ""))
	for _, header := range []string{"CC", "BCC", "x-death", "x-delay", "balsa-delay", "balsa-half-id", message.HeaderLetterAt} {
		succeeds(t, s.Store(t.Context(), keyOf(s, "mails"), kafkaBatch(header, header, "boss@example.test")))
		got(t, s, "mails", Rejected)
		died(t, got(t, s, "dead", Done), header, "mails", "rejected")
	}
}

func TestExpirationMayBeTenYears(t *testing.T) {
	for expiration, valid := range map[string]bool{
		"0": true, "5184000000": true, "315360000000": true, "315360000001": false, "-1": false, "1.5": false, strings.Repeat("9", 255): false,
	} {
		p := wire.Properties{Expiration: expiration}
		scanned, err := wire.ScanProperties(p.Append(nil))
		succeeds(t, err)
		if err := message.CheckPublished(&scanned, "guest", false); (err == nil) != valid {
			t.Errorf("expiration %s: %v", expiration, err)
		}
	}
}

func TestConsumerTimeoutOfQueuePolicyAndBroker(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "long", fieldtable.Table{"x-consumer-timeout": int32(7_200_000)})
	declared(t, s, "longer", fieldtable.Table{"x-consumer-timeout": int64(36_000_000)})
	declared(t, s, "loose", fieldtable.Table{})
	expect := func(want string) {
		t.Helper()
		var list []time.Duration
		for _, name := range []string{"long", "longer", "loose", "dead"} {
			list = append(list, s.ConsumerTimeout("/", name))
		}
		if fmt.Sprint(list) != want {
			t.Errorf("the timeouts are %v, want %s", list, want)
		}
	}
	expect("[2h0m0s 10h0m0s 30m0s 30m0s]")
	succeeds(t, s.SetPolicy(t.Context(), Policy{VHost: "/", Name: "p", Pattern: "^lo", Definition: map[string]any{"consumer-timeout": 10_800_000}}))
	setForCluster(t, s, "balsa.amqp.consumer.timeout.ms", "0")
	expect(fmt.Sprintf("[2h0m0s 3h0m0s 3h0m0s %v]", NoTimeout))
}

func TestDelayedExchangeAppliesOnEveryRoute(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	declared(t, s, "work", fieldtable.Table{"x-dead-letter-exchange": "later"})
	declareQueues(t, s, "now", "due")
	succeeds(t,
		s.DeclareExchange(ctx, Exchange{VHost: "/", Name: "later", Type: "x-delayed-message", Arguments: fieldtable.Table{"x-delayed-type": "fanout"}}),
		s.DeclareExchange(ctx, Exchange{VHost: "/", Name: "front", Type: "fanout", Arguments: fieldtable.Table{"x-expires": int32(1)}}),
		s.DeclareExchange(ctx, Exchange{VHost: "/", Name: "strict", Type: "direct", Arguments: fieldtable.Table{"alternate-exchange": "later"}}),
		s.Bind(ctx, Binding{VHost: "/", Source: "front", Target: "later", ToExchange: true}, ""),
		s.Bind(ctx, Binding{VHost: "/", Source: "front", Target: "now"}, ""),
		s.Bind(ctx, Binding{VHost: "/", Source: "later", Target: "due"}, ""),
	)
	delay := func(value any) wire.Properties { return wire.Properties{Headers: fieldtable.Table{"x-delay": value}} }
	succeeds(t,
		send(t, s, "front", "", "bound", delay(int32(3_600_000))),
		send(t, s, "strict", "", "alternate", delay(3_600_000.6)),
		send(t, s, "", "work", "letter", delay("3600000")),
		send(t, s, "", "due", "level", wire.Properties{Headers: fieldtable.Table{"balsa-delay-level": int32(19)}}),
		send(t, s, "later", "", "null", delay(nil)),
	)
	got(t, s, "now", Done) // it is not behind the delayed exchange
	punctual(t, s, "due", "null")
	got(t, s, "work", Rejected)
	until(t, "four messages are delayed", func() bool { return s.leadOf(keyOf(s, "due")).report().Delayed == 4 })
	lacks(t, s, "due")

	succeeds(t, send(t, s, "", "work", "soon", delay(200.9)))
	got(t, s, "work", Rejected)
	d := punctual(t, s, "due", "soon")
	if p, err := wire.ReadProperties(d.Message.Properties); err != nil || p.Headers["x-delay"] != int64(-200) || p.Headers[message.HeaderLetterAt] == nil {
		t.Errorf("the dead letter has the headers %v; %v", p.Headers, err)
	}
}

func TestUnreadableDelayOfAKafkaClientIsRefused(t *testing.T) {
	delayed := &meta.Topic{Queue: &meta.Queue{Arguments: map[string]any{"x-delayed": true}}}
	for _, c := range []struct {
		header, value string
		valid         bool
	}{
		{"balsa-delay", "5m", false},
		{"x-delay", "", false},
		{"balsa-deliver-at", "2030-01-01", false},
		{"balsa-delay-level", "-1", false},
		{"balsa-delay-level", "19", true},
		{"x-delay", "1500.5", true},
		{"other", "5m", true},
	} {
		batch := kafkaBatch("", c.header, c.value)
		if err := CheckDelays(delayed, batch); (err == nil) != c.valid || (err != nil && !errors.Is(err, record.ErrInvalid)) {
			t.Errorf("%s=%s: %v", c.header, c.value, err)
		}
		succeeds(t, CheckDelays(&meta.Topic{}, batch))
	}
}

func TestQuorumQueueDeliversHighPriorityFirst(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	for kind, want := range map[string][]string{"quorum": {"5", "9", "1", "4", "0"}, "classic": {"1", "4", "5", "0", "9"}} {
		declared(t, s, kind, fieldtable.Table{"x-queue-type": kind})
		for i, priority := range []uint8{1, 4, 5, 0, 9} {
			succeeds(t, send(t, s, "", kind, fmt.Sprint(priority), wire.Properties{Priority: priority}))
			s.leadOf(keyOf(s, kind)).view(func(book *ledger.Ledger) {
				if screened := book.Setting(ledger.NeedsAdmission) != 0; screened != (kind == "quorum" && i >= 2) {
					t.Errorf("%s queue after message %d: screened is %v", kind, i, screened)
				}
			})
		}
		for _, body := range want {
			punctual(t, s, kind, body)
		}
	}
}

func TestDefaultQueueType(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	expect := func(d Declare, want string) {
		t.Helper()
		d.VHost = "/"
		for range 2 {
			_, err := s.DeclareQueue(t.Context(), d)
			succeeds(t, err)
		}
		if q, _ := s.Queue("/", d.Name); q.Type != want {
			t.Errorf("%s is a %s queue, want %s", d.Name, q.Type, want)
		}
	}
	expect(Declare{Name: "old", Durable: true}, "classic")
	setForCluster(t, s, "balsa.amqp.default.queue.type", "stream")
	expect(Declare{Name: "old", Durable: true}, "classic")
	expect(Declare{Name: "log", Durable: true}, "stream")
	succeeds(t, s.node.SetParameters(t.Context(), meta.Parameter{
		ParameterKey: meta.ParameterKey{Component: meta.VHostMetadata, VHost: "/"}, Value: `{"default_queue_type":"quorum"}`,
	}))
	expect(Declare{Name: "new", Durable: true}, "quorum")
	_, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "log", Durable: true})
	refused(t, err, refusal.Invalid, "inequivalent arg 'x-queue-type'") // as in RabbitMQ
	expect(Declare{Name: "log", Durable: true, Arguments: aStream}, "stream")
	expect(Declare{Name: "named", Durable: true, Arguments: fieldtable.Table{"x-queue-type": "classic"}}, "classic")
	expect(Declare{Name: "transient"}, "classic")
	expect(Declare{Name: "temporary", Durable: true, AutoDelete: true}, "classic")
	if own, err := s.ensure("/", deadPrefix+"new", nil); err != nil || own.Queue.Type() != "classic" {
		t.Errorf("a dead-letter queue of the broker: %+v, %v", own, err)
	}
}

func TestStreamHasALengthAndFollowsItsPolicy(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	d := Declare{VHost: "/", Name: "clicks", Durable: true, Arguments: fieldtable.Table{"x-queue-type": "stream", "x-partitions": int32(2)}}
	_, err := s.DeclareQueue(ctx, d)
	succeeds(t, err)
	published(t, s, "clicks", "", slices.Repeat([]string{"click"}, 3*messagesInTurn)...)
	if info, err := s.DeclareQueue(ctx, d); err != nil || info.Messages != 3*messagesInTurn {
		t.Errorf("the stream has %d messages; %v", info.Messages, err)
	}
	log, _ := s.node.Partition(keyOf(s, "clicks").Topic, 0)
	succeeds(t, s.SetPolicy(ctx, Policy{VHost: "/", Name: "cap", ApplyTo: "streams", Definition: map[string]any{"max-length-bytes": 50_000_000}}))
	until(t, "the policy applies", func() bool { return log.Config().RetentionBytes == 50_000_000 })
	succeeds(t, s.DeletePolicy(ctx, "/", "cap"))
	until(t, "the policy no longer applies", func() bool { return log.Config().RetentionBytes < 0 })
}

func TestOnlyClassicQueuesHaveNoDefaultPrefetch(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	const count = 3*unlimited + 1
	for kind, want := range map[string]int{"classic": count, "quorum": unlimited} {
		declared(t, s, kind, fieldtable.Table{"x-queue-type": kind})
		published(t, s, kind, "", make([]string, count)...)
		c, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: kind, Wake: func() {}})
		succeeds(t, err)
		held := func() int64 {
			succeeds(t, c.Flush(t.Context()))
			return s.leadOf(keyOf(s, kind)).report().Held
		}
		if n := held(); n != unlimited {
			t.Errorf("%s: %d messages are assigned to a client that reads nothing", kind, n)
		}
		taken := 0
		until(t, "the messages arrive", func() bool { taken += len(c.Take(700)); return taken >= want })
		if n := held(); n != int64(want) {
			t.Errorf("%s: the consumer holds %d messages, want %d", kind, n, want)
		}
	}
}

func TestClassicQueueRefusesExactlyWhatDoesNotFit(t *testing.T) {
	brokers := testCluster(t, 3)
	s := brokers[0].Service
	declared(t, s, "tickets", fieldtable.Table{"x-max-length": int32(70), "x-overflow": "reject-publish"})
	heard := make([]confirms, len(brokers))
	for i := range uint64(200) {
		for at, b := range brokers {
			b.pipeTo(keyOf(s, "tickets"), nil, &message.Message{Body: fmt.Append(nil, at, " ", i)}, &heard[at], i)
		}
	}
	confirmed := map[string]bool{}
	for at := range brokers {
		until(t, "all messages are answered", func() bool { return heard[at].count() == 200 })
		for tag, err := range heard[at].errs {
			if err == nil {
				confirmed[fmt.Sprint(at, " ", tag)] = true
			} else if !errors.Is(err, errQueueFull) {
				t.Error(err)
			}
		}
	}
	if len(confirmed) != 70 {
		t.Fatalf("%d messages were confirmed", len(confirmed))
	}
	for range 70 {
		body := string(got(t, s, "tickets", Done).Message.Body)
		if !confirmed[body] {
			t.Fatalf("%q was stored twice or without a confirm", body)
		}
		delete(confirmed, body)
	}
	lacks(t, s, "tickets")
}

// The outcomes are those of RabbitMQ 4.2.
func TestClassicQueueRefusesExactlyTheBytesThatDoNotFit(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "small", fieldtable.Table{"x-max-length-bytes": int32(10), "x-overflow": "reject-publish-dlx"})
	var heard confirms
	var out outgoing
	bodies := []string{"aaaa", "bbbb", "cccc", "d", "e", "f"}
	for i, body := range bodies {
		out.add(nil, &message.Message{Properties: []byte{0, 0}, Body: []byte(body)}, &heard, uint64(i), maxMessage)
	}
	s.pipeOf(keyOf(s, "small")).deliver(&out)
	for i, body := range bodies {
		queue := "small"
		if heard.errs[uint64(i)] != nil {
			queue = "dead"
		}
		if refused := body == "cccc" || body == "f"; refused != (queue == "dead") {
			t.Fatalf("%s was answered with %v", body, heard.errs[uint64(i)])
		}
		punctual(t, s, queue, body)
	}
}

func TestLargerMessagesCanBeAllowedForExistingQueues(t *testing.T) {
	brokers := testCluster(t, 2)
	s := brokers[0].Service
	declared(t, s, "films", fieldtable.Table{})
	film := strings.Repeat("x", 33<<20)
	refused(t, send(t, s, "", "films", film, wire.Properties{}), refusal.Invalid, "balsa.amqp.message.max.bytes")
	setForCluster(t, s, "balsa.amqp.message.max.bytes", fmt.Sprint(34<<20))
	until(t, "the other broker has the setting", func() bool { return brokers[1].MaxMessageBytes() == 34<<20 })
	published(t, s, "films", "", film)
	got(t, s, "films", Rejected)
	if d := got(t, brokers[1].Service, "dead", Done); string(d.Message.Body) != film {
		t.Errorf("%d bytes arrived", len(d.Message.Body))
	}
}

func TestConsistentHashExchangeIsChecked(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	x := Exchange{VHost: "/", Name: "hash", Type: meta.HashExchange}
	refused(t, oneBroker(t, meta.ShareLevel).DeclareExchange(ctx, x), refusal.Invalid, "balsa.version 9")
	for words, arguments := range map[string]fieldtable.Table{
		"mutually exclusive":        {"hash-header": "a", "hash-property": "message_id"},
		"unsupported hash-property": {"hash-property": "type"},
	} {
		wrong := x
		wrong.Arguments = arguments
		refused(t, s.DeclareExchange(ctx, wrong), refusal.Invalid, words)
	}
	succeeds(t, s.DeclareExchange(ctx, x))
	declareQueues(t, s, "q")
	for _, key := range []string{"", "0", "-1", "orders"} {
		refused(t, s.Bind(ctx, Binding{VHost: "/", Source: "hash", Target: "q", Key: key}, ""), refusal.Invalid, "is a weight")
	}
}

func TestNamesWithLineBreaks(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	_, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: "orders\r"})
	refused(t, err, refusal.Invalid, "line break")
	refused(t, s.DeclareExchange(ctx, Exchange{VHost: "/", Name: "orders\n", Type: "topic"}), refusal.Invalid, "line break")
	succeeds(t, s.create(ctx, &meta.Queue{VHost: "/", Name: "old\n", Durable: true})) // as an older version did
	for name, want := range map[string]string{"or\r\nders\n": "orders", "old\n": "old\n"} {
		if got := s.CleanName("/", name); got != want {
			t.Errorf("%q becomes %q, want %q", name, got, want)
		}
	}
}
