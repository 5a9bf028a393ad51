package grpc_test

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func TestMessageIsStoredOnceForAllProtocols(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	c, m := b.dial(), rocketmqtest.Message("orders", "body")
	s := m.SystemProperties
	s.MessageID, s.Tag, s.Keys, s.MessageGroup, s.BornHost, s.TraceContext = "id", "red", []string{
		"k1",
		"k2",
	}, "g", "shop", "00-1"
	s.BornTimestamp = timestamppb.New(time.UnixMilli(1234))
	m.UserProperties = []*messaging.Property{{Key: "price", Value: "5 €"}}
	expect(t, c.sendMessage(m).MessageID, "id")

	got := c.receive("billing", "orders", 1)[0]
	s = got.SystemProperties
	expect(t, []any{
		s.MessageID, s.Tag, s.Keys, s.MessageGroup, s.BornHost, s.TraceContext,
		s.BornTimestamp.AsTime().UnixMilli(),
	},
		"[id red [k1 k2] g shop 00-1 1234]")
	expect(t, []any{len(got.UserProperties), *got.UserProperties[0], *s.QueueOffset}, "[1 {price 5 €} 0]")

	record := b.kafka(kgo.ConsumeTopics("orders")).PollRecords(t.Context(), 1).Records()[0]
	expect(t, string(record.Key)+" "+string(record.Value), "k1 k2 body")
	pulled := rocketmqtest.Dial(t, b.RocketMQAddress()).Pull("old", "orders", 0, 0)[0]
	expect(t, pulled.Properties.Text("TAGS")+" "+pulled.Properties.Text("price"), "red 5 €")
}

func TestBinaryHeadersOfKafkaRecordsAreLeftOut(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	headers := []kgo.RecordHeader{
		{Key: "binary", Value: []byte{0xff}},
		{Key: "message_id", Value: []byte{0xfe}},
		{Key: "a", Value: []byte("b")},
	}
	record := &kgo.Record{Topic: "orders", Key: []byte{0xfd}, Headers: headers}
	testkit.Must(t, b.kafka().ProduceSync(t.Context(), record).FirstErr())

	m := b.dial().receive("billing", "orders", 1)[0]
	s := m.SystemProperties
	expect(t, []any{len(m.UserProperties), *m.UserProperties[0], s.Keys, s.MessageID != ""},
		"[1 {a b} [] true]")
}

// The CRC32 of this body is 0x002a35a9.
func TestChecksumIsWhatEachClientComputes(t *testing.T) {
	b := start(t)
	b.dial().send("orders", "body222")
	for language, want := range map[string]string{
		"JAVA": "{1 2A35A9}", "PYTHON": "{2 24079A79FF7977DEB81AC89C097C30E1}",
	} {
		c := b.dial()
		c.Language = language
		expect(t, *c.receive(language, "orders", 1)[0].SystemProperties.BodyDigest, want)
	}
}

func TestInvalidMessagesAreRefused(t *testing.T) {
	b := start(t, "auto.create.topics.enable=false")
	b.createTopic("orders", 1, "max.message.bytes=100000")
	c := b.dial()
	property := func(key, value string) func(*messaging.Message) {
		return func(m *messaging.Message) { m.UserProperties = []*messaging.Property{{Key: key, Value: value}} }
	}
	for name, test := range map[string]struct {
		change func(*messaging.Message)
		want   messaging.Code
	}{
		"no topic":       {func(m *messaging.Message) { m.Topic = nil }, messaging.IllegalTopic},
		"topic":          {func(m *messaging.Message) { m.Topic.Name = "a b" }, messaging.IllegalTopic},
		"internal topic": {func(m *messaging.Message) { m.Topic.Name = "__consumer_offsets" }, messaging.IllegalTopic},
		"missing topic":  {func(m *messaging.Message) { m.Topic.Name = "missing" }, messaging.TopicNotFound},
		"empty body":     {func(m *messaging.Message) { m.Body = nil }, messaging.BodyEmpty},
		"topic's limit":  {func(m *messaging.Message) { m.Body = make([]byte, 200_000) }, messaging.BodyTooLarge},
		"broker's limit": {func(m *messaging.Message) { m.Body = make([]byte, 17<<20) }, messaging.PayloadTooLarge},
		"no properties":  {func(m *messaging.Message) { m.SystemProperties = nil }, messaging.IllegalMessageID},
		"tag":            {func(m *messaging.Message) { m.SystemProperties.Tag = "a|b" }, messaging.IllegalMessageTag},
		"key": {
			func(m *messaging.Message) { m.SystemProperties.Keys = []string{"\x01"} }, messaging.IllegalMessageKey,
		},
		"group": {
			func(m *messaging.Message) { m.SystemProperties.MessageGroup = " " }, messaging.IllegalMessageGroup,
		},
		"priority": {
			func(m *messaging.Message) { m.SystemProperties.Priority = new(int32) }, messaging.Unsupported,
		},
		"compression": {
			func(m *messaging.Message) { m.SystemProperties.BodyEncoding = messaging.Gzip }, messaging.BadRequest,
		},
		"system property": {property("TRAN_MSG", "true"), messaging.IllegalPropertyKey},
		"broker's header": {property("balsa-topic-id", "1"), messaging.IllegalPropertyKey},
		"separator":       {property("a", "b\x02DELAY\x011"), messaging.IllegalPropertyKey},
		"long property":   {property("a", strings.Repeat("b", 17_000)), messaging.PropertiesTooLarge},
		"huge property":   {property("a", strings.Repeat("b", 300_000)), messaging.PayloadTooLarge},
		"delay": {func(m *messaging.Message) {
			m.SystemProperties.DeliveryTimestamp = timestamppb.New(time.Now().AddDate(2, 0, 0))
		}, messaging.IllegalDeliveryTime},
	} {
		m := rocketmqtest.Message("orders", "invalid")
		test.change(m)
		if _, err := c.Send(c.ctx, m); rocketmqtest.CodeOf(err) != test.want {
			t.Errorf("%s: got %v, want status %d", name, err, test.want)
		}
		if _, err := c.Send(c.ctx, rocketmqtest.Message("orders", "beside "+name), m); err == nil {
			t.Errorf("%s: a batch with the message is accepted", name)
		}
	}

	c.sendMessage(rocketmqtest.Message("orders", "a"), rocketmqtest.Message("orders", "b"))
	expect(t, bodies(c.receive("billing", "orders", 2)), "[a b]")
}

func TestMalformedRequestsAreRefused(t *testing.T) {
	c := start(t).dial()
	for name, request := range map[string]string{
		"empty": "", "short prefix": "\x00\x00", "short message": "\x00\x00\x00\x00\x09\x0a",
		"invalid":    "\x00\x00\x00\x00\x01\xff",
		"compressed": "\x01\x00\x00\x00\x00", "two messages": "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00",
	} {
		s, err := c.Open(c.ctx, "SendMessage", strings.NewReader(request))
		testkit.Must(t, err)
		var response messaging.StatusResponse
		if err := s.Next(&response); err != nil || response.Status.Code != messaging.BadRequest {
			t.Errorf("%s: got %v and %v, want a bad request", name, response.Status, err)
		}
		s.Close()
	}

	err := c.Do(c.ctx, "PullMessage", &messaging.StatusResponse{})
	if !strings.Contains(fmt.Sprint(err), "gRPC status 12") {
		t.Errorf("an unknown call: got %v, want the status for an unimplemented one", err)
	}
	c.ID = ""
	expectCode(t, c.Do(c.ctx, "Heartbeat", &messaging.HeartbeatRequest{}), messaging.ClientIDRequired)
}

func TestCompressedBodiesAreStoredPlain(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	c := b.dial()
	for _, compress := range []func(io.Writer) io.WriteCloser{
		func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) },
		func(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) },
	} {
		var body bytes.Buffer
		w := compress(&body)
		_, err := io.WriteString(w, "plain")
		testkit.Must(t, errors.Join(err, w.Close()))
		m := rocketmqtest.Message("orders", body.String())
		m.SystemProperties.BodyEncoding = messaging.Gzip
		c.sendMessage(m)
	}
	expect(t, bodies(c.receive("billing", "orders", 2)), "[plain plain]")
}

// Together, the requests are far above the budget for partial input.
func TestLargeSendsShareAConnection(t *testing.T) {
	b := start(t, "balsa.partial.input.max.bytes=33554432")
	c, body := b.dial(), strings.Repeat("x", 4<<20)
	const count = 24
	var all sync.WaitGroup
	for range count {
		all.Go(func() {
			if _, err := c.Send(c.ctx, rocketmqtest.Message("files", body)); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	for _, m := range c.receive("readers", "files", count) {
		expect(t, len(m.Body), fmt.Sprint(len(body)))
	}
}

func TestDelayedMessageCanBeRecalled(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	c := b.dial()
	delayed := func(body string, d time.Duration) *messaging.SendResult {
		m := rocketmqtest.Message("orders", body)
		m.SystemProperties.DeliveryTimestamp = timestamppb.New(time.Now().Add(d))
		return c.sendMessage(m)
	}
	recall := func(handle string) error {
		return c.Do(c.ctx, "RecallMessage", &messaging.RecallMessageRequest{
			Topic:        rocketmqtest.Name("orders"),
			RecallHandle: handle,
		})
	}

	testkit.Must(t, recall(delayed("recalled", forever).RecallHandle))
	expectCode(t, recall("nonsense"), messaging.BadRequest)
	delayed("soon", 300*time.Millisecond)
	m := c.receive("billing", "orders", 1)[0]
	if due := m.SystemProperties.DeliveryTimestamp.AsTime(); string(m.Body) != "soon" || time.Now().Before(due) {
		t.Errorf("received %q, which is due at %v", m.Body, due)
	}
}

func TestTransactionsAreDecidedOrChecked(t *testing.T) {
	brokers := startCluster(t)
	brokers[0].createTopic("orders", 1)
	c := brokers[0].dial()
	half := func(body string, firstCheck time.Duration) string {
		m := rocketmqtest.Message("orders", body)
		s := m.SystemProperties
		s.MessageID, s.MessageType, s.FirstCheck = "same", messaging.Transactional, durationpb.New(firstCheck)
		return c.sendMessage(m).TransactionID
	}
	decide := func(c client, id string, resolution messaging.Resolution) error {
		return c.Do(c.ctx, "EndTransaction", &messaging.EndTransactionRequest{
			Topic: rocketmqtest.Name("orders"), MessageID: "same", TransactionID: id, Resolution: resolution,
		})
	}

	// A decision settles only its own message.
	rolledBack, committed := half("rolled back", forever), half("committed", forever)
	c.expectNothing("billing", "orders")
	testkit.Must(t, decide(c, rolledBack, messaging.Rollback))
	testkit.Must(t, decide(c, committed, messaging.Commit))
	expectCode(t, decide(c, "same", messaging.Commit), messaging.InvalidTransactionID)
	expect(t, bodies(c.receive("billing", "orders", 1)), "[committed]")

	// Another producer of the topic is asked for a missing decision, at another broker.
	other := brokers[1].dial()
	s, err := other.Telemetry(t.Context(), &messaging.Settings{
		ClientType: messaging.Producer,
		Publishing: &messaging.Publishing{Topics: []*messaging.Resource{rocketmqtest.Name("orders")}},
	})
	testkit.Must(t, err)
	defer s.Close()
	testkit.Must(t, s.Next(&messaging.TelemetryCommand{}))
	half("orphan", time.Second)
	testkit.Must(t, c.Do(c.ctx, "NotifyClientTermination", &messaging.NotifyClientTerminationRequest{}))

	var command messaging.TelemetryCommand
	testkit.Must(t, s.Next(&command))
	expect(t, command.Check.Message.Topic.Name+" "+string(command.Check.Message.Body), "orders orphan")
	testkit.Must(t, decide(other, command.Check.TransactionID, messaging.Commit))
	expect(t, bodies(c.receive("billing", "orders", 1)), "[orphan]")
}
