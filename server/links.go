package server

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/link"
)

// openLinks creates the service for shovels and federation. It runs links once the broker serves clients.
func (s *Server) openLinks(node *cluster.Node) {
	var connections atomic.Int64
	s.links.Store(link.New(link.Options{
		Node: node, Queues: s.queues, Logger: loglevel.For(s.o.Logger, loglevel.AMQP), Dial: s.env.dialTCP,
		DialLocal: func(owner auth.Identity) (net.Conn, error) { return s.dialAMQP(owner, connections.Add(1)) },
	}))
	s.registry.MustRegister(s.links.Load())
}

// closeLinks lets the links finish their messages, which needs the queues and the AMQP server.
func (s *Server) closeLinks(ctx context.Context) {
	if links := s.links.Load(); links != nil {
		links.Close(ctx)
	}
}

// dialAMQP opens a connection in memory to this broker's AMQP server. The number makes its name unique.
func (s *Server) dialAMQP(owner auth.Identity, number int64) (net.Conn, error) {
	amqp := s.amqpClients()
	if amqp == nil {
		return nil, errors.New("the broker does not serve clients yet")
	}

	client, socket := net.Pipe()
	broker := "broker-" + strconv.Itoa(int(s.o.Config.NodeID()))
	conn := s.listener.Adopt(namedPipe{
		Conn:  socket,
		local: pipeAddress(broker + ":0"), remote: pipeAddress("link:" + strconv.FormatInt(number, 10)),
	}, listener.Link, owner)
	conn.Login = config.Never
	go amqp.ServeConn(conn)
	return client, nil
}

// namedPipe is an end of a net.Pipe that has addresses, by which operators tell connections apart.
type namedPipe struct {
	net.Conn
	local, remote pipeAddress
}

func (p namedPipe) LocalAddr() net.Addr  { return p.local }
func (p namedPipe) RemoteAddr() net.Addr { return p.remote }

type pipeAddress string

func (a pipeAddress) Network() string { return "pipe" }
func (a pipeAddress) String() string  { return string(a) }
