package grpc_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// FuzzCall sends any bytes as the request of any call. Each must get a response that can be decoded.
func FuzzCall(f *testing.F) {
	orders, billing := rocketmqtest.Name("orders"), rocketmqtest.Name("billing")
	at := &messaging.Endpoints{Addresses: []*messaging.Address{{Host: "localhost", Port: 8081}}}
	message := rocketmqtest.Message("orders", "body")
	message.SystemProperties.Keys, message.UserProperties = []string{"k"}, []*messaging.Property{{Key: "a", Value: "b"}}
	seeds := []struct {
		method  string
		request messaging.Payload
	}{
		{"SendMessage", &messaging.SendMessageRequest{Messages: []*messaging.Message{message}}},
		{"QueryRoute", &messaging.QueryRouteRequest{Topic: orders, Endpoints: at}},
		{"QueryAssignment", &messaging.QueryAssignmentRequest{Topic: orders, Group: billing, Endpoints: at}},
		{"Heartbeat", pushHeartbeat},
		{"ReceiveMessage", rocketmqtest.ReceiveRequest("billing", "orders", time.Second, 0)},
		{"AckMessage", &messaging.AckMessageRequest{
			Topic: orders, Group: billing, Entries: []*messaging.AckEntry{{ReceiptHandle: "0.0.1"}},
		}},
		{"ChangeInvisibleDuration", &messaging.ChangeInvisibleDurationRequest{
			Topic: orders, Group: billing, ReceiptHandle: "r0.0.1",
		}},
		{"ForwardMessageToDeadLetterQueue", &messaging.ForwardMessageToDeadLetterQueueRequest{
			Topic: orders, Group: billing, ReceiptHandle: "0.0.1",
		}},
		{"EndTransaction", &messaging.EndTransactionRequest{Topic: orders, MessageID: "A", TransactionID: "0"}},
		{"RecallMessage", &messaging.RecallMessageRequest{Topic: orders, RecallHandle: "A"}},
		{"NotifyClientTermination", &messaging.NotifyClientTerminationRequest{}},
		{"Telemetry", &messaging.TelemetryCommand{Settings: &messaging.Settings{
			ClientType: messaging.PushConsumer, Subscription: &messaging.Subscription{Group: billing},
		}}},
	}
	for i, seed := range seeds {
		frame, err := messaging.Append(nil, seed.request)
		testkit.Must(f, err)
		f.Add(uint8(i), frame[messaging.PrefixSize:])
		f.Add(uint8(i), []byte{})
		f.Add(uint8(i), []byte{0x0a, 0, 0x12, 0})
	}

	b := servertest.Start(f, settingsWith(f, "auto.create.topics.enable=false"))
	_, err := broker{b, f}.admin().CreateTopic(f.Context(), 1, -1, nil, "orders")
	testkit.Must(f, err)
	c := rocketmqtest.DialGRPC(b.RocketMQGRPCAddress())
	c.Timeout = 20 * time.Millisecond
	f.Fuzz(func(t *testing.T, method uint8, request []byte) {
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
		defer cancel()
		frame := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request))), request...)
		name := seeds[int(method)%len(seeds)].method
		s, err := c.Open(ctx, name, bytes.NewReader(frame))
		testkit.Must(t, err)
		defer s.Close()

		var response messaging.StatusResponse
		for err == nil {
			err = s.Next(&response)
		}
		failed := response.Status != nil && strings.Contains(response.Status.Message, "the broker failed")
		if failed || strings.Contains(err.Error(), "failed") || (name != "Telemetry" && !errors.Is(err, io.EOF)) {
			t.Fatalf("%s: %v, %v", name, response.Status, err)
		}
	})
}
