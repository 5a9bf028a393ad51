package grpc_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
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
	b.setGroup("billing", "balsa.rocketmq.ordered=true", "balsa.rocketmq.retries=2",
		"balsa.rocketmq.retry.delays=3s 1m")
	s, err := b.dial().Telemetry(t.Context(), &messaging.Settings{
		ClientType: messaging.PushConsumer, Subscription: &messaging.Subscription{Group: rocketmqtest.Name("billing")},
	})
	testkit.Must(t, err)
	defer s.Close()

	var answer messaging.TelemetryCommand
	testkit.Must(t, s.Next(&answer))
	policy := answer.Settings.BackoffPolicy
	expect(t, []any{
		*answer.Settings.Subscription.Fifo, policy.MaxAttempts,
		policy.CustomizedBackoff.Next[1].AsDuration(),
	},
		"[true 3 1m0s]")
}

// After a restart, a broker gets calls from clients whose settings it has never seen. No other test sends any either.
func TestClientNeedsNoSettings(t *testing.T) {
	c := start(t).dial()
	testkit.Must(t, c.Do(c.ctx, "Heartbeat", pushHeartbeat))
	testkit.Must(t, c.Do(c.ctx, "Heartbeat", &messaging.HeartbeatRequest{ClientType: messaging.Producer}))
	expectCode(t, c.Do(c.ctx, "Heartbeat", &messaging.HeartbeatRequest{ClientType: 5}),
		messaging.UnrecognizedClientType)
}

// A message is held for a minute, and its consumer may be silent for half of that. Both are a fifteenth here.
func TestPushConsumerKeepsItsMessagesAtAnotherBroker(t *testing.T) {
	const speedup = 15
	t.Parallel()
	var brokers []broker
	env := server.Environment{RenewalSpeedup: speedup}
	for _, b := range servertest.StartClusterIn(t, env, 3, func(int) map[string]string { return settingsWith(t) }) {
		brokers = append(brokers, broker{b, t})
	}
	brokers[0].createTopic("orders", 1)
	leader := brokers[0].leaderOf("orders")
	before, after, rival := brokers[leader].dial(), brokers[(leader+1)%3].dial(), brokers[(leader+2)%3].dial()
	after.ID = before.ID
	before.send("orders", "held")
	before.take(pushRequest("1"), 1)

	// The consumer sends only heartbeats, for longer than the message is held, before and after it loses its broker.
	keep := func(c client) {
		ctx, silence := context.WithCancel(t.Context())
		var beating sync.WaitGroup
		defer beating.Wait()
		defer silence()
		beating.Go(func() {
			for _ = c.Do(ctx, "Heartbeat", pushHeartbeat); retry.Sleep(ctx, 50*time.Millisecond) == nil; {
				_ = c.Do(ctx, "Heartbeat", pushHeartbeat)
			}
		})
		for end := time.Now().Add(70 * time.Second / speedup); time.Now().Before(end); {
			rival.expectNothing("billing", "orders")
		}
	}
	keep(before)
	testkit.Must(t, after.Do(t.Context(), "Heartbeat", pushHeartbeat))
	brokers[leader].Stop()
	keep(after)

	again := rival.receive("billing", "orders", 1)
	expect(t, []any{bodies(again), again[0].SystemProperties.DeliveryAttempt}, "[[held] 2]")
}

func TestMissedResponseIsNotRenewed(t *testing.T) {
	t.Parallel()
	env := server.Environment{RenewalSpeedup: 30}
	b := broker{servertest.StartClusterIn(t, env, 1, func(int) map[string]string { return settingsWith(t) })[0], t}
	b.createTopic("orders", 1)
	c := b.dial()
	c.send("orders", "missed")
	c.take(pushRequest("1"), 1)
	expect(t, bodies(c.take(pushRequest("1"), 1)), "[missed]")
}
