package server

import (
	"context"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/server/kafka"
	"github.com/balsa-broker/balsa/server/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/grpc"
	"github.com/balsa-broker/balsa/server/zeromq"
)

// clients implements admin.Clients for the connections of all protocols.
type clients struct{ s *Server }

// Connections implements admin.Clients.
func (c clients) Connections() []api.Connection {
	list := []api.Connection{}
	self := c.s.o.Config.NodeID()
	if kafka := c.s.kafkaServer(); kafka != nil {
		for _, i := range kafka.Clients() {
			list = append(list, api.Connection{
				Name: i.Name, Broker: self, Protocol: api.ProtocolKafka, Peer: i.Peer, User: strings.TrimPrefix(i.Principal, "User:"),
				Client: i.ClientID, Software: i.Software, Connected: i.Connected, Received: i.Received, Sent: i.Sent,
			})
		}
	}
	if server := c.s.amqpClients(); server != nil {
		for _, i := range server.Connections() {
			list = append(list, amqpConnection(self, &i))
		}
	}
	if server := c.s.rocketMQServer(); server != nil {
		for _, i := range server.Connections() {
			list = append(list, api.Connection{
				Name: i.Name, Broker: self, Protocol: api.ProtocolRocketMQ, Peer: i.Peer, User: i.User,
				Client: i.ClientID, Software: i.Software, Connected: i.Connected, Received: i.Received, Sent: i.Sent,
			})
		}
	}
	if server := c.s.zeroMQ.Load(); server != nil {
		list = append(list, server.Connections()...)
	}
	return list
}

func amqpConnection(broker int32, i *amqpconn.ConnectionInfo) api.Connection {
	const maxText = 256 // limits client-supplied properties
	property := func(name string) string {
		text, _ := i.ClientProperties[name].(string)
		return text[:min(len(text), maxText)]
	}
	peer, _, _ := strings.Cut(i.Name, " -> ")
	c := api.Connection{
		Name: i.Name, Broker: broker, Protocol: api.ProtocolAMQP, Peer: peer, User: i.User,
		Client: property("connection_name"), Software: strings.TrimSpace(property("product") + " " + property("version")),
		Connected: i.Connected, Received: int64(i.Received), Sent: int64(i.Sent), VHost: i.VHost, Channels: len(i.Channels), Blocked: i.Blocked,
	}
	for _, ch := range i.Channels {
		c.Consumers += ch.Consumers
		c.Unacked += ch.Unacked
	}
	return c
}

// Close implements admin.Clients.
func (c clients) Close(name, reason string) bool {
	if server := c.s.amqpClients(); server != nil && server.CloseConnection(name, reason) {
		return true
	}
	if server := c.s.rocketMQServer(); server != nil && server.CloseConnection(name) {
		return true
	}
	if server := c.s.zeroMQ.Load(); server != nil && server.CloseConnection(name) {
		return true
	}
	kafka := c.s.kafkaServer()
	return kafka != nil && kafka.CloseClient(name)
}

// dismissClients implements cluster.Options.DismissClients. Kafka and RocketMQ clients find the other brokers
// themselves.
func (s *Server) dismissClients() (remaining int) {
	if amqp := s.amqpClients(); amqp != nil {
		remaining += amqp.Dismiss()
	}
	if zeroMQ := s.zeroMQ.Load(); zeroMQ != nil {
		remaining += zeroMQ.Dismiss()
	}
	return remaining
}

// closeClients closes the connections of all clients. Requests in progress have drainTimeout to finish.
func closeClients(
	ctx context.Context, kafka *kafka.Server, amqp *amqpconn.Server, rocketMQ *rocketmq.Server, grpc *grpc.Server,
	zeroMQ *zeromq.Server,
) {
	// ZeroMQ senders repeat nothing, so that server has a longer limit of its own.
	var all sync.WaitGroup
	if zeroMQ != nil {
		all.Go(func() { zeroMQ.Close(ctx) })
	}

	drain, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	if rocketMQ != nil {
		all.Go(func() {
			if grpc != nil {
				grpc.Close(drain)
			}
			rocketMQ.Close(drain)
		})
	}
	all.Go(func() { _ = kafka.Close(drain) }) // clients retry interrupted requests on another broker
	all.Go(func() { _ = amqp.Close(drain) })
	all.Wait()
}
