package server

import (
	"context"
	"net"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server/admin/management"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

// serveManagement enables the management API. The queue service must have started.
func (s *Server) serveManagement(node *cluster.Node) error {
	h, err := management.New(management.Options{
		Node: node, Queues: s.queues, Version: s.o.Version, Gateway: s.gateway, Logger: s.o.Logger,
		Connections: s.amqpConnections, Listeners: s.otherListeners,
		Close: func(name, reason string) bool {
			clients := s.amqpClients()
			return clients != nil && clients.CloseConnection(name, reason)
		},
		Links:  s.links.Load(),
		Groups: teamGroups{s}, TeamSubjects: s.schemas.Load().SubjectsIn,
		Peer: s.peer, Subjects: s.schemas.Load().SubjectsOf,
	})
	s.management.Store(h)
	return err
}

// peer returns a client for the API of another broker, with the cluster's permissions. The node must have started.
func (s *Server) peer(id int32) api.Client {
	return api.Tunnel(func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		return s.node.Load().Forward(ctx, id, req)
	}).Client().At(id)
}

// otherListeners lists the AMQP-only ports and the HTTP port for the management API.
func (s *Server) otherListeners() (list []management.Listener) {
	add := func(plain, secure string, encrypted bool, address string) {
		l := management.Listener{Protocol: plain}
		if encrypted {
			l.Protocol = secure
		}
		l.Host, l.Port = hostPort(address)
		list = append(list, l)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, socket := range s.amqpSockets {
		encrypted, _ := s.o.Config.Protocol(socket.name)
		add("amqp", "amqp/ssl", encrypted, socket.Addr().String())
	}
	if s.httpAt != "" {
		encrypted, _ := s.o.Config.HTTPSecurity()
		add("http", "https", encrypted, s.httpAt)
	}
	return list
}

// amqpClients returns the AMQP server, or nil before clients are served.
func (s *Server) amqpClients() *amqpconn.Server {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.amqp
}

// amqpConnections lists the AMQP clients of this broker, as the management API describes them.
func (s *Server) amqpConnections() []management.Connection {
	clients := s.amqpClients()
	if clients == nil {
		return nil
	}
	list := []management.Connection{}
	for _, i := range clients.Connections() {
		c := management.Connection{
			Name: i.Name, User: i.User, VHost: i.VHost, Protocol: i.Protocol, ContainerID: i.ContainerID,
			State: "running", ClientProperties: management.JSONTable(i.ClientProperties),
			ConnectedAt: i.Connected.UnixMilli(), ChannelMax: int(i.ChannelMax), FrameMax: i.FrameMax, Timeout: int(i.Heartbeat.Seconds()),
			Received: i.Received, Sent: i.Sent, Channels: len(i.Channels),
		}
		if i.Blocked {
			c.State = "blocked"
		}
		client, server, _ := strings.Cut(i.Name, " -> ")
		c.PeerHost, c.PeerPort = hostPort(client)
		c.Host, c.Port = hostPort(server)
		for _, ch := range i.Channels {
			channel := management.Channel{Number: int(ch.Number), Consumers: ch.Consumers, Unacked: ch.Unacked, Prefetch: ch.GlobalLimit, Confirm: ch.Confirms}
			for _, k := range ch.Consuming {
				channel.Consuming = append(channel.Consuming, management.Consumer(k))
			}
			c.ChannelDetails = append(c.ChannelDetails, channel)
		}
		list = append(list, c)
	}
	return list
}

func hostPort(address string) (host string, port int) {
	host, text, _ := net.SplitHostPort(address)
	port, _ = strconv.Atoi(text)
	return host, port
}
