package rocketmq_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func TestClientIDBelongsToItsUser(t *testing.T) {
	t.Parallel()
	brokers := start(t, 2, "balsa.rocketmq.listen=SASL_PLAINTEXT://"+loopback.Any(t),
		"allow.everyone.if.no.acl.found=true")
	alice, bob := brokers[0].login("alice"), brokers[0].login("bob")
	dial := func(user string) *rocketmqtest.Client {
		c := brokers[1].dial()
		c.Sign(user, secretOf(user))
		return c
	}
	joinProducers(alice, "asker")
	heartbeat := wire.JSON(wire.Heartbeat{ClientID: "asker"})
	for _, c := range []*rocketmqtest.Client{bob, dial("bob")} { // alice has no connection to the second broker
		expectCode(t, c.Do(wire.SendHeartbeat, heartbeat), wire.NoPermission, "belongs to another user")
		fields := rocketmqtest.SendFields(wire.ReplyTopic, 0, "REPLY_TO_CLIENT", "asker")
		sent := c.Start(wire.SendReplyMessageV2, []byte("pong"), fields...)
		alice.Answer(alice.Await(alice.Requests), wire.Success, nil)
		expectCode(t, c.Await(sent), wire.Success, "")
	}
	for _, code := range []wire.Code{wire.LockBatch, wire.UnlockBatch} {
		expectCode(t, bob.Do(code, lockBody("asker", 0)), wire.NoPermission, "belongs to another user")
	}

	// The user may have more connections, and the ID is free when all have ended.
	second := dial("alice")
	second.Must(wire.SendHeartbeat, heartbeat)
	second.Close()
	alice.Close()
	testkit.Until(t, "the ID is free", func() bool { return bob.Do(wire.SendHeartbeat, heartbeat).Code == wire.Success })
}

func TestJSONBodiesHoldLittleMemory(t *testing.T) {
	t.Parallel()
	c := start(t, 1)[0].dial()
	c.Join("client", "g", make([]wire.Subscription, 5000)...)
	for _, subscriptions := range [][]wire.Subscription{
		make([]wire.Subscription, 20_000), {{Expression: strings.Repeat("x", 1<<20)}},
	} {
		expectCode(t, c.Do(wire.SendHeartbeat, rocketmqtest.Heartbeat("client", "g", subscriptions...)),
			wire.SystemError, "the limit is 1048576")
	}
	empty := "[" + strings.Repeat("{},", 600_000) + "{}]"
	for code, body := range map[wire.Code]string{
		wire.SendHeartbeat: `{"clientID":"c","consumerDataSet":[{"groupName":"g","subscriptionDataSet":` + empty + `}]}`,
		wire.LockBatch:     `{"clientId":"c","consumerGroup":"g","mqSet":` + empty + `}`,
	} {
		expectCode(t, c.Do(code, []byte(body)), wire.SystemError, "the limit is 100000")
	}
}

func TestConsumerQuotaCoversWaitingPullsAndAllConnections(t *testing.T) {
	t.Parallel()
	b := start(t, 1, "quota.window.size.seconds=3600")[0]
	b.createTopic("orders", 1)
	_, err := b.admin().AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("slow")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 1}},
	}})
	testkit.Must(t, err)

	const pulls = 8
	c := b.dial()
	var responses []<-chan *wire.Command
	for range pulls {
		responses = append(responses, c.Start(wire.PullMessage, nil, rocketmqtest.PullFields("slow", "orders", 0, 0)...))
	}
	b.awaitMetric("balsa_rocketmq_waiting_pulls", pulls)
	b.dial().Send("orders", 0, strings.Repeat("x", 100_000))
	served := func() (n int) {
		for _, response := range responses {
			n += len(response)
		}
		return n
	}
	testkit.Until(t, "a pull is answered", func() bool { return served() > 0 })
	expectCode(t, b.dial().Do(wire.PullMessage, nil, rocketmqtest.PullFields("slow", "orders", 0, 0, noWait)...),
		wire.PullNotFound, "")
	expectText(t, b.metric("balsa_rocketmq_throttled_seconds_total"), "600") // the pause after one response
}

func TestFailedAuthenticationEndsTheConnection(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	topic := wire.Text("topic", wire.DefaultTopic)
	authenticated := b.login("root")
	authenticated.Must(wire.GetRoute, nil, topic)
	for _, c := range []*rocketmqtest.Client{b.dial(), authenticated} {
		c.Sign("root", "wrong")
		expectCode(t, c.Do(wire.GetRoute, nil, topic), wire.NoPermission, "wrong")
		expectNoMoreResponses(t, c)
	}

	unsigned := b.dial()
	expectCode(t, unsigned.Do(wire.GetRoute, nil, topic), wire.NoPermission, "requires an AccessKey")
	expectNoMoreResponses(t, unsigned)

	// A response has no signature, so it cannot be the first frame.
	responder := b.dial()
	responder.Answer(&wire.Command{}, wire.Success, nil)
	expectNoMoreResponses(t, responder)
}

// expectNoMoreResponses fails the test unless the broker closes the connection without answering a valid request.
func expectNoMoreResponses(t *testing.T, c *rocketmqtest.Client) {
	t.Helper()
	c.Sign("root", secretOf("root"))
	response := c.Start(wire.GetRoute, nil, wire.Text("topic", wire.DefaultTopic))
	select {
	case <-response:
	case <-c.Closed:
		if len(response) == 0 {
			return
		}
	}
	t.Error("the connection still serves requests")
}
