package server

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/admin/management"
	"github.com/balsa-broker/balsa/amqp"
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/kafka"
)

// serveManagement makes the management API answer, once there are queues.
func (s *Server) serveManagement(node *cluster.Node) {
	h := management.New(management.Options{
		Node: node, Queues: s.queues, Version: s.o.Version, Guard: s.guard, Logger: s.o.Logger,
		Connections: s.amqpConnections, Listeners: s.otherListeners,
		Close: func(name, reason string) bool {
			clients := s.amqpClients()
			return clients != nil && clients.CloseConnection(name, reason)
		},
		Ask: func(ctx context.Context, id int32, method, path string) ([]byte, int, error) {
			return askBroker(ctx, node, id, method, path)
		},
	})
	s.management.Store(&h)
}

// otherListeners lists the ports for AMQP alone and for HTTP, as the management API describes them.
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
func (s *Server) amqpClients() *amqp.Server {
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
			Name: i.Name, User: i.User, VHost: i.VHost, Protocol: "AMQP 0-9-1", State: "running", ClientProperties: management.JSONTable(i.ClientProperties),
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

// askBroker sends a request to the HTTP API of another broker, on the connection between the brokers.
func askBroker(ctx context.Context, node *cluster.Node, id int32, method, path string) (body []byte, status int, err error) {
	r, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%d%s", id, path), nil)
	if err != nil {
		return nil, 0, err
	}
	var message bytes.Buffer
	if err := r.Write(&message); err != nil {
		return nil, 0, err
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(kafka.OperatorTag, message.Bytes())
	resp, err := node.Forward(ctx, id, req)
	if err != nil {
		return nil, 0, err
	}
	var answer []byte
	resp.(*kmsg.DescribeClusterResponse).UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == kafka.OperatorTag {
			answer = value
		}
	})
	if answer == nil {
		return nil, 0, errors.New("the broker has an older version")
	}
	response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(answer)), r)
	if err != nil {
		return nil, 0, err
	}
	defer func() { _ = response.Body.Close() }()
	body, err = io.ReadAll(response.Body)
	return body, response.StatusCode, err
}
