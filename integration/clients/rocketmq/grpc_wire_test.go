package rocketmq

import (
	"cmp"
	"encoding/base64"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func TestFieldsAreThoseOfRocketMQ(t *testing.T) {
	t.Parallel()
	needJava(t)
	out, err := output(grpc52.command(deadline(t), t, &target{}, "Descriptors"))
	testkit.Must(t, err)
	set := &descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{
		protodesc.ToFileDescriptorProto(durationpb.File_google_protobuf_duration_proto),
		protodesc.ToFileDescriptorProto(timestamppb.File_google_protobuf_timestamp_proto),
	}}
	for line := range strings.FieldsSeq(out) {
		encoded, err := base64.StdEncoding.DecodeString(line)
		file := &descriptorpb.FileDescriptorProto{}
		testkit.Must(t, errors.Join(err, proto.Unmarshal(encoded, file)))
		set.File = append(set.File, file)
	}
	files, err := protodesc.NewFiles(set)
	testkit.Must(t, err)

	for _, ours := range []messaging.Payload{
		&messaging.QueryRouteRequest{}, &messaging.QueryRouteResponse{}, &messaging.QueryAssignmentRequest{},
		&messaging.QueryAssignmentResponse{}, &messaging.HeartbeatRequest{},
		&messaging.NotifyClientTerminationRequest{},
		&messaging.SendMessageRequest{}, &messaging.SendMessageResponse{}, &messaging.RecallMessageRequest{},
		&messaging.RecallMessageResponse{}, &messaging.EndTransactionRequest{}, &messaging.ReceiveMessageRequest{},
		&messaging.ReceiveMessageResponse{}, &messaging.AckMessageRequest{}, &messaging.AckMessageResponse{},
		&messaging.ChangeInvisibleDurationRequest{}, &messaging.ChangeInvisibleDurationResponse{},
		&messaging.ForwardMessageToDeadLetterQueueRequest{}, &messaging.TelemetryCommand{},
	} {
		d := protoadapt.MessageV2Of(ours).ProtoReflect().Descriptor()
		theirs, err := files.FindDescriptorByName(protoreflect.FullName("apache.rocketmq.v2").Append(d.Name()))
		testkit.Must(t, err)
		compareFields(t, d, theirs.(protoreflect.MessageDescriptor))
	}
}

func compareFields(t *testing.T, ours, theirs protoreflect.MessageDescriptor) {
	shortened := map[protoreflect.Name]protoreflect.Name{
		"orphaned_transaction_recovery_duration": "first_check", "recover_orphaned_transaction_command": "check",
	}
	for i := range ours.Fields().Len() {
		a := ours.Fields().Get(i)
		b := theirs.Fields().ByNumber(a.Number())
		if b == nil {
			t.Errorf("%s has no field %d", theirs.FullName(), a.Number())
			continue
		}
		kind := b.Kind()
		if kind == protoreflect.EnumKind {
			kind = protoreflect.Int32Kind
		}
		repeated := func(f protoreflect.FieldDescriptor) bool { return f.Cardinality() == protoreflect.Repeated }
		if a.Name() != cmp.Or(shortened[b.Name()], b.Name()) || a.Kind() != kind || repeated(a) != repeated(b) {
			t.Errorf("%s differs from %s", a.FullName(), b.FullName())
		} else if kind == protoreflect.MessageKind {
			compareFields(t, a.Message(), b.Message())
		}
	}
}

// checkRefusals sends what the clients' own checks would not let through.
func checkRefusals(t *testing.T, c *target) {
	c.createTypedTopic(t, "refusals", "NORMAL")
	c.updateGroup(t, "refusals", "")
	client, name := rocketmqtest.DialGRPC(c.endpoints), rocketmqtest.Name("refusals")
	defer client.Close()
	expect := func(what string, err error, want messaging.Code) {
		if rocketmqtest.CodeOf(err) != want {
			t.Errorf("%s: got %v, want status %d", what, err, want)
		}
	}

	for want, change := range map[messaging.Code]func(*messaging.Message, *messaging.System){
		messaging.OK:                func(*messaging.Message, *messaging.System) {},
		messaging.IllegalTopic:      func(m *messaging.Message, _ *messaging.System) { m.Topic.Name = "a b" },
		messaging.BodyEmpty:         func(m *messaging.Message, _ *messaging.System) { m.Body = nil },
		messaging.IllegalMessageID:  func(_ *messaging.Message, s *messaging.System) { s.MessageID = "" },
		messaging.IllegalMessageTag: func(_ *messaging.Message, s *messaging.System) { s.Tag = "a|b" },
		messaging.IllegalMessageKey: func(_ *messaging.Message, s *messaging.System) { s.Keys = []string{" "} },
		messaging.IllegalMessageGroup: func(_ *messaging.Message, s *messaging.System) {
			s.MessageGroup = strings.Repeat("g", 64)
		},
		messaging.IllegalDeliveryTime: func(_ *messaging.Message, s *messaging.System) {
			s.DeliveryTimestamp = timestamppb.New(time.Now().AddDate(2, 0, 0))
		},
		messaging.BodyTooLarge: func(m *messaging.Message, _ *messaging.System) { m.Body = make([]byte, 16<<20) },
		messaging.IllegalPropertyKey: func(m *messaging.Message, _ *messaging.System) {
			m.UserProperties = []*messaging.Property{{Key: "DELAY", Value: "1"}}
		},
		messaging.PropertiesTooLarge: func(m *messaging.Message, _ *messaging.System) {
			m.UserProperties = []*messaging.Property{{Key: "a", Value: strings.Repeat("b", 17_000)}}
		},
	} {
		m := rocketmqtest.Message("refusals", "body")
		change(m, m.SystemProperties)
		_, err := client.Send(deadline(t), m)
		expect("a send", err, want)
	}
	_, err := client.Send(deadline(t))
	expect("a send without messages", err, messaging.MessageCorrupted)
	expect("a decision", client.Do(deadline(t), "EndTransaction", &messaging.EndTransactionRequest{Topic: name}),
		messaging.InvalidTransactionID)

	// The proxy needs the settings of a consumer.
	settings, err := client.Telemetry(t.Context(), &messaging.Settings{
		ClientType: messaging.SimpleConsumer, Subscription: &messaging.Subscription{Group: name},
	})
	testkit.Must(t, err)
	defer settings.Close()
	testkit.Must(t, settings.Next(&messaging.TelemetryCommand{}))
	for want, change := range map[messaging.Code]func(*messaging.ReceiveMessageRequest){
		messaging.IllegalConsumerGroup: func(r *messaging.ReceiveMessageRequest) { r.Group.Name = "a b" },
		messaging.IllegalInvisibleTime: func(r *messaging.ReceiveMessageRequest) {
			r.InvisibleDuration.Seconds = 13 * 3600
		},
		messaging.IllegalFilterExpression: func(r *messaging.ReceiveMessageRequest) {
			r.FilterExpression.Expression = "||"
		},
	} {
		r := rocketmqtest.ReceiveRequest("refusals", "refusals", time.Minute, time.Second)
		change(r)
		_, err := client.Receive(deadline(t), r)
		expect("a receive", err, want)
	}
}
