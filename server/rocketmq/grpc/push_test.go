package grpc_test

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func pushRequest(attempt string) *messaging.ReceiveMessageRequest {
	r := rocketmqtest.ReceiveRequest("billing", "orders", 0, time.Second)
	r.AutoRenew, r.AttemptID = true, attempt
	return r
}

var pushHeartbeat = &messaging.HeartbeatRequest{Group: rocketmqtest.Name("billing"), ClientType: messaging.PushConsumer}

func TestPushConsumerGivesItsMessagesBackWhenItStops(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 1)
	stopping, staying := b.dial(), b.dial()
	stopping.send("orders", "returns")
	stopping.take(pushRequest("1"), 1)
	stopping.send("orders", "stays")
	staying.take(pushRequest("1"), 1)

	testkit.Must(t, stopping.Do(t.Context(), "NotifyClientTermination", &messaging.NotifyClientTerminationRequest{}))
	expect(t, bodies(staying.receive("billing", "orders", 1)), "[returns]")
}

func TestSettingsComeFromTheGroup(t *testing.T) {
	b := start(t)
	b.setGroup("billing", "balsa.rocketmq.ordered=true", "balsa.rocketmq.retries=2", "balsa.rocketmq.retry.delays=3s 1m")
	s, err := b.dial().Telemetry(t.Context(), &messaging.Settings{
		ClientType: messaging.PushConsumer, Subscription: &messaging.Subscription{Group: rocketmqtest.Name("billing")},
	})
	testkit.Must(t, err)
	defer s.Close()

	var answer messaging.TelemetryCommand
	testkit.Must(t, s.Next(&answer))
	policy := answer.Settings.BackoffPolicy
	expect(t, []any{*answer.Settings.Subscription.Fifo, policy.MaxAttempts, policy.CustomizedBackoff.Next[1].AsDuration()},
		"[true 3 1m0s]")
}

// After a restart, a broker gets calls from clients whose settings it has never seen. No other test sends any either.
func TestClientNeedsNoSettings(t *testing.T) {
	c := start(t).dial()
	testkit.Must(t, c.Do(c.ctx, "Heartbeat", pushHeartbeat))
	testkit.Must(t, c.Do(c.ctx, "Heartbeat", &messaging.HeartbeatRequest{ClientType: messaging.Producer}))
	expectCode(t, c.Do(c.ctx, "Heartbeat", &messaging.HeartbeatRequest{ClientType: 5}), messaging.UnrecognizedClientType)
}
