package rocketmq_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// popOne returns the next message of the topic orders, and the fields that name its delivery.
func popOne(t *testing.T, c *rocketmqtest.Client) (m wire.Message, delivery []wire.Field) {
	t.Helper()
	testkit.UntilOK(t, "a message", func() error {
		response := c.Do(wire.PopMessage, nil, rocketmqtest.QueueFields("g", "orders", -1, wire.Int("maxMsgNums", 1),
			wire.Int("invisibleTime", 3_600_000), wire.Int("pollTime", 1000))...)
		if response.Code != wire.Success {
			return fmt.Errorf("code %d: %s", response.Code, response.Remark)
		}
		m = c.Messages(response)[0]
		return nil
	})
	return m, rocketmqtest.QueueFields("g", "orders", int(m.Queue), wire.Int("offset", m.Offset),
		wire.Text("extraInfo", string(m.Properties.Get(wire.PropertyCheckpoint))))
}

func TestPoppedMessageReturnsUntilItIsAcknowledged(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	b.createTopic("orders", 2)
	c := b.dial()
	c.Send("orders", 1, "first")
	_, stale := popOne(t, c)
	c.Must(wire.ChangeInvisibleTime, nil, append(stale, wire.Int("invisibleTime", 0))...)

	m, current := popOne(t, c)
	expectText(t, []any{string(m.Body), m.Retries}, "[first 1]")
	expectCode(t, c.Do(wire.AckMessage, nil, stale...), wire.NoMessage, "delivered again")
	c.Must(wire.AckMessage, nil, current...)
	expectCode(t, c.Do(wire.ChangeInvisibleTime, nil, append(current, wire.Int("invisibleTime", 0))...), wire.NoMessage,
		"")
	expectCode(t, c.Do(wire.AckMessage, nil, append(current[:4], wire.Text("extraInfo", "0"))...), wire.SystemError,
		"extraInfo")
}

func TestBrokerAssignsQueuesByTheModeOfTheGroup(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	b.createTopic("orders", 3)
	clients := map[string]*rocketmqtest.Client{"a": b.dial(), "b": b.dial()}
	for id, c := range clients {
		c.Join(id, "g", wire.Subscription{Topic: "orders", Expression: "*"})
	}
	assigned := func(id string) (list []string) {
		var r wire.AssignmentResponse
		request := wire.JSON(wire.AssignmentRequest{Topic: "orders", Group: "g", ClientID: id})
		testkit.Must(t, wire.ReadJSON(clients[id].Must(wire.QueryAssignment, request).Body, &r))
		for _, a := range r.Assignments {
			list = append(list, fmt.Sprint(a.Mode, a.Queue.QueueID))
		}
		return list
	}

	for _, step := range [][2]string{{"POP", "[[POP-1] [POP-1]]"}, {"PULL", "[[PULL0 PULL1] [PULL2]]"}} {
		clients["a"].Must(wire.SetRequestMode,
			fmt.Appendf(nil, `{"topic":"orders","consumerGroup":"g","mode":%q}`, step[0]))
		expectText(t, [][]string{assigned("a"), assigned("b")}, step[1])
	}
}

func (b *broker) dialGRPC(user string) *rocketmqtest.GRPC {
	c := rocketmqtest.DialGRPC(b.RocketMQGRPCAddress())
	b.t.Cleanup(c.Close)
	c.User, c.Secret = user, secretOf(user)
	return c
}

func TestGRPCCallsNeedACurrentSignature(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	b.login("root")
	for want, change := range map[string]func(*rocketmqtest.GRPC){
		"<nil>":                  func(c *rocketmqtest.GRPC) { c.Date = time.Now().Add(14 * time.Hour) },
		"requires an AccessKey":  func(c *rocketmqtest.GRPC) { c.User = "" },
		"the signature is wrong": func(c *rocketmqtest.GRPC) { c.Secret = "password" },
		"is not current":         func(c *rocketmqtest.GRPC) { c.Date = time.Now().Add(-16 * time.Hour) },
	} {
		c := b.dialGRPC("root")
		change(c)
		_, err := c.Send(t.Context(), rocketmqtest.Message("orders", want))
		if !strings.Contains(fmt.Sprint(err), want) ||
			(err != nil && rocketmqtest.CodeOf(err) != messaging.Unauthorized) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestTeamsHaveTheirOwnPOPGroups(t *testing.T) {
	b, remoting := startTeams(t)
	received := map[string]*messaging.Message{}
	for team := range remoting {
		c := b.dialGRPC(team)
		_, err := c.Send(t.Context(), rocketmqtest.Message("orders", team))
		testkit.Must(t, err)
		testkit.UntilOK(t, "a message", func() error {
			messages, err := c.Receive(t.Context(), rocketmqtest.ReceiveRequest("g", "orders", time.Hour, time.Second))
			if len(messages) != 1 {
				return fmt.Errorf("there are %d (%w)", len(messages), err)
			}
			received[team] = messages[0]
			return nil
		})
		expectText(t, []string{received[team].Topic.Name, string(received[team].Body)}, "[orders "+team+"]")
	}

	// Neither another team's receipt nor its stored names reach its message.
	shop := b.dialGRPC("shop")
	_ = shop.Ack(t.Context(), "g", received["pay"])
	for _, names := range [][2]string{{"@pay@g", "orders"}, {"g", "@pay@orders"}} {
		m, _ := shop.Receive(t.Context(), rocketmqtest.ReceiveRequest(names[0], names[1], time.Hour, 0))
		if len(m) > 0 {
			t.Errorf("%v delivers %q", names, m[0].Body)
		}
	}
	testkit.Must(t, b.dialGRPC("pay").Postpone(t.Context(), "g", received["pay"], 0))
	m, _ := popOne(t, remoting["pay"])
	expectText(t, string(m.Body), "pay")
}
