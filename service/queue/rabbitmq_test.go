package queue_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/producer"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/rules"
)

func TestKafkaHeadersDoNotLoseADeadLetter(t *testing.T) {
	testbed.Simulate(t, testKafkaHeadersDoNotLoseADeadLetter)
}

func testKafkaHeadersDoNotLoseADeadLetter(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	Succeeds(t, s.DeclareExchange(t.Context(), Exchange{VHost: "/", Name: "dlx", Type: "fanout"}))
	DeclareWithDLQ(t, s, "mails", fieldtable.Table{"x-dead-letter-exchange": "dlx"})
	Succeeds(t, s.Bind(t.Context(), Binding{VHost: "/", Source: "dlx", Target: "dead"}, ""))
	for _, header := range []string{"CC", "BCC", "x-death", "x-delay", "balsa-delay", "balsa-half-id", message.HeaderLetterAt} {
		Succeeds(t, s.Store(t.Context(), KeyOf(s, "mails"), KafkaBatch(header, header, "boss@example.test")))
		GetOne(t, s, "mails", Rejected)
		WantDeadLetter(t, GetOne(t, s, "dead", Acked), header, "mails", "rejected")
	}
}

func TestExpirationMayBeTenYears(t *testing.T) {
	for expiration, valid := range map[string]bool{
		"0": true, "5184000000": true, "315360000000": true, "315360000001": false, "-1": false, "1.5": false, strings.Repeat("9", 255): false,
	} {
		p := wire.Properties{Expiration: expiration}
		scanned, err := wire.ScanProperties(p.Append(nil))
		Succeeds(t, err)
		if err := message.CheckPublished(&scanned, false); (err == nil) != valid {
			t.Errorf("expiration %s: %v", expiration, err)
		}
	}
}

func TestConsumerTimeoutOfQueuePolicyAndBroker(t *testing.T) {
	testbed.Simulate(t, testConsumerTimeoutOfQueuePolicyAndBroker)
}

func testConsumerTimeoutOfQueuePolicyAndBroker(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "long", fieldtable.Table{"x-consumer-timeout": int32(7_200_000)})
	DeclareWithDLQ(t, s, "longer", fieldtable.Table{"x-consumer-timeout": int64(36_000_000)})
	DeclareWithDLQ(t, s, "loose", fieldtable.Table{})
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
	Succeeds(t, s.SetPolicy(t.Context(), Policy{VHost: "/", Name: "p", Pattern: "^lo", Definition: map[string]any{"consumer-timeout": 10_800_000}}))
	SetForCluster(t, s, "balsa.amqp.consumer.timeout.ms", "0")
	expect(fmt.Sprintf("[2h0m0s 3h0m0s 3h0m0s %v]", options.NoTimeout))
}

func TestDelayedExchangeAppliesOnEveryRoute(t *testing.T) {
	testbed.Simulate(t, testDelayedExchangeAppliesOnEveryRoute)
}

func testDelayedExchangeAppliesOnEveryRoute(t *testing.T) {
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	DeclareWithDLQ(t, s, "work", fieldtable.Table{"x-dead-letter-exchange": "later"})
	DeclareQueues(t, s, "now", "due")
	Succeeds(t,
		s.DeclareExchange(ctx, Exchange{VHost: "/", Name: "later", Type: "x-delayed-message", Arguments: fieldtable.Table{"x-delayed-type": "fanout"}}),
		s.DeclareExchange(ctx, Exchange{VHost: "/", Name: "front", Type: "fanout", Arguments: fieldtable.Table{"x-expires": int32(1)}}),
		s.DeclareExchange(ctx, Exchange{VHost: "/", Name: "strict", Type: "direct", Arguments: fieldtable.Table{"alternate-exchange": "later"}}),
		s.Bind(ctx, Binding{VHost: "/", Source: "front", Target: "later", ToExchange: true}, ""),
		s.Bind(ctx, Binding{VHost: "/", Source: "front", Target: "now"}, ""),
		s.Bind(ctx, Binding{VHost: "/", Source: "later", Target: "due"}, ""),
	)
	delay := func(value any) wire.Properties { return wire.Properties{Headers: fieldtable.Table{"x-delay": value}} }
	Succeeds(t,
		SendOne(t, s, "front", "", "bound", delay(int32(3_600_000))),
		SendOne(t, s, "strict", "", "alternate", delay(3_600_000.6)),
		SendOne(t, s, "", "work", "letter", delay("3600000")),
		SendOne(t, s, "", "due", "level", wire.Properties{Headers: fieldtable.Table{"balsa-delay-level": int32(19)}}),
		SendOne(t, s, "later", "", "null", delay(nil)),
	)
	GetOne(t, s, "now", Acked) // it is not behind the delayed exchange
	GetDue(t, s, "due", "null")
	GetOne(t, s, "work", Rejected)
	testkit.Until(t, "four messages are delayed", func() bool { return s.LeadershipOf(KeyOf(s, "due")).Report().Delayed == 4 })
	WantEmpty(t, s, "due")

	Succeeds(t, SendOne(t, s, "", "work", "soon", delay(200.9)))
	GetOne(t, s, "work", Rejected)
	d := GetDue(t, s, "due", "soon")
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
		{"balsa-delay", "00000000000000000000000000000000005m", false},
	} {
		// The validation does not buffer a large compressed record.
		for _, size := range []int{0, 1 << 20} {
			var b record.Builder
			b.Add(0, nil, make([]byte, size), record.Header{Key: []byte(c.header), Value: []byte(c.value)})
			batch, err := rules.Compress(b.Build(), &config.Topic{CompressionType: "zstd", MaxMessageBytes: 2 << 20})
			Succeeds(t, err)
			check := func(topic *meta.Topic) (check producer.DelayCheck) {
				var o record.ValidateOptions
				check.Join(topic, &o)
				_, err := record.Validate(batch, &o)
				Succeeds(t, err)
				return check
			}

			got := check(delayed)
			if c.valid == errors.Is(got.Err, record.ErrInvalid) || (c.valid && got.Delayed == (c.header == "other")) {
				t.Errorf("%s=%s with %d bytes: %+v, want valid=%v", c.header, c.value, size, got, c.valid)
			}
			Succeeds(t, check(&meta.Topic{}).Err)
		}
	}
}

func TestQuorumQueueDeliversHighPriorityFirst(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	for kind, want := range map[string][]string{"quorum": {"5", "9", "1", "4", "0"}, "classic": {"1", "4", "5", "0", "9"}} {
		DeclareWithDLQ(t, s, kind, fieldtable.Table{"x-queue-type": kind})
		for i, priority := range []uint8{1, 4, 5, 0, 9} {
			Succeeds(t, SendOne(t, s, "", kind, fmt.Sprint(priority), wire.Properties{Priority: priority}))
			s.LeadershipOf(KeyOf(s, kind)).View(func(state *ledger.Ledger) {
				if screened := state.Setting(ledger.NeedsAdmission) != 0; screened != (kind == "quorum" && i >= 2) {
					t.Errorf("%s queue after message %d: screened is %v", kind, i, screened)
				}
			})
		}
		for _, body := range want {
			GetDue(t, s, kind, body)
		}
	}
}

func TestDefaultQueueType(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	expect := func(d Declare, want string) {
		t.Helper()
		d.VHost = "/"
		for range 2 {
			_, err := s.DeclareQueue(t.Context(), d)
			Succeeds(t, err)
		}
		if q, _ := s.Queue("/", d.Name); q.Type != want {
			t.Errorf("%s is a %s queue, want %s", d.Name, q.Type, want)
		}
	}
	expect(Declare{Name: "old", Durable: true}, "classic")
	SetForCluster(t, s, "balsa.amqp.default.queue.type", "stream")
	expect(Declare{Name: "old", Durable: true}, "classic")
	expect(Declare{Name: "log", Durable: true}, "stream")
	Succeeds(t, s.Node.Admin.SetParameters(t.Context(), meta.Parameter{
		Component: meta.VHostMetadata, VHost: "/", Value: `{"default_queue_type":"quorum"}`,
	}))
	expect(Declare{Name: "new", Durable: true}, "quorum")
	_, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "log", Durable: true})
	WantRefusal(t, err, refusal.Invalid, "inequivalent arg 'x-queue-type'") // as in RabbitMQ
	expect(Declare{Name: "log", Durable: true, Arguments: StreamType}, "stream")
	expect(Declare{Name: "named", Durable: true, Arguments: fieldtable.Table{"x-queue-type": "classic"}}, "classic")
	expect(Declare{Name: "transient"}, "classic")
	expect(Declare{Name: "temporary", Durable: true, AutoDelete: true}, "classic")
	if own, err := s.Ensure("/", options.DLQPrefix+"new", nil); err != nil || own.Queue.Type() != "classic" {
		t.Errorf("a dead-letter queue of the broker: %+v, %v", own, err)
	}
}

func TestStreamHasALengthAndFollowsItsPolicy(t *testing.T) {
	t.Parallel()
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	d := Declare{VHost: "/", Name: "clicks", Durable: true, Arguments: fieldtable.Table{"x-queue-type": "stream", "x-partitions": int32(2)}}
	_, err := s.DeclareQueue(ctx, d)
	Succeeds(t, err)
	PublishBodies(t, s, "clicks", "", slices.Repeat([]string{"click"}, 3*StickyMessages)...)
	if info, err := s.DeclareQueue(ctx, d); err != nil || info.Messages != 3*StickyMessages {
		t.Errorf("the stream has %d messages; %v", info.Messages, err)
	}
	log, _ := s.Node.Partition(KeyOf(s, "clicks").Topic, 0)
	Succeeds(t, s.SetPolicy(ctx, Policy{VHost: "/", Name: "cap", ApplyTo: "streams", Definition: map[string]any{"max-length-bytes": 50_000_000}}))
	testkit.Until(t, "the policy applies", func() bool { return log.Config().RetentionBytes == 50_000_000 })
	Succeeds(t, s.DeletePolicy(ctx, "/", "cap"))
	testkit.Until(t, "the policy no longer applies", func() bool { return log.Config().RetentionBytes < 0 })
}

func TestClassicQueueRefusesExactlyWhatDoesNotFit(t *testing.T) {
	testbed.Simulate(t, testClassicQueueRefusesExactlyWhatDoesNotFit)
}

func testClassicQueueRefusesExactlyWhatDoesNotFit(t *testing.T) {
	brokers := Cluster(t, 3)
	s := brokers[0].Service
	DeclareWithDLQ(t, s, "tickets", fieldtable.Table{"x-max-length": int32(70), "x-overflow": "reject-publish"})
	heard := make([]Confirms, len(brokers))
	for i := range uint64(200) {
		for at, b := range brokers {
			b.Enqueue(KeyOf(s, "tickets"), nil, &message.Message{Body: fmt.Append(nil, at, " ", i)}, &heard[at], i)
		}
	}
	confirmed := map[string]bool{}
	for at := range brokers {
		testkit.Until(t, "all messages are answered", func() bool { return heard[at].Count() == 200 })
		for tag, err := range heard[at].Errs {
			if err == nil {
				confirmed[fmt.Sprint(at, " ", tag)] = true
			} else if !errors.Is(err, rpc.ErrQueueFull) {
				t.Error(err)
			}
		}
	}
	if len(confirmed) != 70 {
		t.Fatalf("%d messages were confirmed", len(confirmed))
	}
	for range 70 {
		body := string(GetOne(t, s, "tickets", Acked).Message.Body)
		if !confirmed[body] {
			t.Fatalf("%q was stored twice or without a confirm", body)
		}
		delete(confirmed, body)
	}
	WantEmpty(t, s, "tickets")
}

func TestLargerMessagesCanBeAllowedForExistingQueues(t *testing.T) {
	testbed.Simulate(t, testLargerMessagesCanBeAllowedForExistingQueues)
}

func testLargerMessagesCanBeAllowedForExistingQueues(t *testing.T) {
	brokers := Cluster(t, 2)
	s := brokers[0].Service
	DeclareWithDLQ(t, s, "films", fieldtable.Table{})
	film := strings.Repeat("x", 33<<20)
	WantRefusal(t, SendOne(t, s, "", "films", film, wire.Properties{}), refusal.Invalid, "balsa.amqp.message.max.bytes")
	SetForCluster(t, s, "balsa.amqp.message.max.bytes", fmt.Sprint(34<<20))
	testkit.Until(t, "the other broker has the setting", func() bool { return brokers[1].MaxMessageBytes() == 34<<20 })
	PublishBodies(t, s, "films", "", film)
	GetOne(t, s, "films", Rejected)
	if d := GetOne(t, brokers[1].Service, "dead", Acked); string(d.Message.Body) != film {
		t.Errorf("%d bytes arrived", len(d.Message.Body))
	}
}

func TestConsistentHashExchangeIsChecked(t *testing.T) {
	t.Parallel()
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	x := Exchange{VHost: "/", Name: "hash", Type: meta.HashExchange}
	for words, arguments := range map[string]fieldtable.Table{
		"mutually exclusive":        {"hash-header": "a", "hash-property": "message_id"},
		"unsupported hash-property": {"hash-property": "type"},
	} {
		wrong := x
		wrong.Arguments = arguments
		WantRefusal(t, s.DeclareExchange(ctx, wrong), refusal.Invalid, words)
	}
	Succeeds(t, s.DeclareExchange(ctx, x))
	DeclareQueues(t, s, "q")
	for _, key := range []string{"", "0", "-1", "orders"} {
		WantRefusal(t, s.Bind(ctx, Binding{VHost: "/", Source: "hash", Target: "q", Key: key}, ""), refusal.Invalid, "is a weight")
	}
}
