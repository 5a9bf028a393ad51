package grpc_test

import (
	"context"
	"crypto/tls"
	"net"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// published is an address that only the client knows.
var published = &messaging.Endpoints{Scheme: 3, Addresses: []*messaging.Address{{Host: "node.example", Port: 30081}}}

func (c client) route(topic string) (response messaging.QueryRouteResponse) {
	c.t.Helper()
	request := &messaging.QueryRouteRequest{Topic: rocketmqtest.Name(topic), Endpoints: published}
	testkit.Must(c.t, c.Call(c.ctx, "QueryRoute", request, &response))
	return response
}

// The route therefore works behind a translation of ports, and names no broker that is down.
func TestRouteNamesOnlyTheAddressThatTheClientHasUsed(t *testing.T) {
	brokers := startCluster(t)
	brokers[0].createTopic("orders", 3)
	brokers[2].Stop()

	c := brokers[0].dial()
	queues := c.route("orders").MessageQueues
	expect(t, len(queues), "3")
	for _, q := range queues {
		expect(t, []any{len(q.Broker.Endpoints.Addresses), *q.Broker.Endpoints.Addresses[0], q.AcceptMessageTypes},
			"[1 {node.example 30081} [1 2 3 4]]")
	}

	var assigned messaging.QueryAssignmentResponse
	testkit.Must(t, c.Call(c.ctx, "QueryAssignment", &messaging.QueryAssignmentRequest{
		Topic: rocketmqtest.Name("orders"), Group: rocketmqtest.Name("billing"), Endpoints: published,
	}, &assigned))
	expect(t, *assigned.Assignments[0].MessageQueue.Broker.Endpoints.Addresses[0], "{node.example 30081}")
}

func TestConsumerCanStartBeforeItsTopicExists(t *testing.T) {
	c := start(t).dial()
	expect(t, len(c.route("orders").MessageQueues), "8")
	c.expectNothing("billing", "orders")
	c.send("orders", "first")
	expect(t, bodies(c.receive("billing", "orders", 1)), "[first]")
}

func TestMissingTopicIsReportedWithoutAutomaticCreation(t *testing.T) {
	c := start(t, "auto.create.topics.enable=false").dial()
	expect(t, c.route("orders").Status.Code, "40402")
	_, err := c.Receive(c.ctx, rocketmqtest.ReceiveRequest("billing", "orders", forever, 0))
	expectCode(t, err, messaging.TopicNotFound)
}

func TestOperatorDrainsATopic(t *testing.T) {
	b := start(t)
	b.createTopic("orders", 4, "balsa.rocketmq.write.queues=1")
	c := b.dial()
	for i := range 20 {
		c.send("orders", strconv.Itoa(i)+"/message")
	}

	b.set(kmsg.ConfigResourceTypeTopic, "orders", "balsa.rocketmq.perm=4")
	_, err := c.Send(c.ctx, rocketmqtest.Message("orders", "late"))
	expectCode(t, err, messaging.Forbidden)
	messages := c.receive("billing", "orders", 20)
	for _, m := range messages {
		expect(t, m.SystemProperties.QueueID, "0")
	}

	// What was delivered can still be acknowledged.
	b.set(kmsg.ConfigResourceTypeTopic, "orders", "balsa.rocketmq.perm=2")
	_, err = c.Receive(c.ctx, rocketmqtest.ReceiveRequest("shipping", "orders", forever, 0))
	expectCode(t, err, messaging.Forbidden)
	c.ack("billing", messages...)
}

func TestOpenPortAlsoSpeaksTLS(t *testing.T) {
	b := start(t)
	protocols := make(chan string, 1)
	c := rocketmqtest.NewGRPC(func(ctx context.Context) (net.Conn, error) {
		// Like Java's client, this one does not verify the certificate.
		dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}}
		conn, err := dialer.DialContext(ctx, "tcp", b.RocketMQGRPCAddress())
		if err != nil {
			return nil, err
		}
		protocols <- conn.(*tls.Conn).ConnectionState().NegotiatedProtocol
		return struct{ net.Conn }{conn}, nil
	})
	defer c.Close()
	client{c, t, t.Context()}.send("orders", "encrypted")
	expect(t, <-protocols, "h2")
}
