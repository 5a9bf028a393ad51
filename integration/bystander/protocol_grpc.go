package bystander

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// grpcConnection is a client of RocketMQ 5's protocol. Like the other clients here, it fails instead of reconnecting.
type grpcConnection struct {
	*rocketmqtest.GRPC
	c *clients
}

func dialGRPC(c *clients) (*grpcConnection, error) {
	socket, err := c.dial(c.scenario.product.gateway().GRPCAddr)
	if err != nil {
		return nil, err
	}
	sockets := make(chan net.Conn, 1)
	sockets <- socket
	close(sockets)

	g := &grpcConnection{c: c, GRPC: rocketmqtest.NewGRPC(func(context.Context) (net.Conn, error) {
		if socket, first := <-sockets; first {
			return socket, nil
		}
		return nil, errors.New("the connection has ended")
	})}
	return g, g.Do(c.ctx, "Heartbeat", &messaging.HeartbeatRequest{ClientType: messaging.Producer})
}

func (g *grpcConnection) sender(to *destination) (sendFunc, error) {
	return func(body []byte) (func() error, error) {
		m, result := rocketmqtest.Message(to.name, ""), make(chan error, 1)
		m.Body = body
		go func() {
			_, err := g.Send(g.c.ctx, m)
			if err != nil && rocketmqtest.CodeOf(err) != 0 {
				err = fmt.Errorf("%w: %w", errRefused, err)
			}
			result <- err
		}()
		return func() error { return <-result }, nil
	}, nil
}

// receiver reads the first partition in a group of its own, and always has one call waiting in the broker. The last
// message of a response acknowledges all of them.
func (g *grpcConnection) receiver(from *destination, _ int) (receiveFunc, error) {
	group := "readers-" + rand.Text()
	if err := g.startAtEnd(group, from); err != nil {
		return nil, err
	}

	type response struct {
		messages []*messaging.Message
		err      error
	}
	responses := make(chan response, 1)
	ask := func() {
		messages, err := g.Receive(g.c.ctx, rocketmqtest.ReceiveRequest(group, from.name, time.Hour, 20*time.Second))
		responses <- response{messages, err}
	}
	go ask()

	var all, unread []*messaging.Message
	return func() ([]byte, func() error, error) {
		for len(unread) == 0 {
			r := <-responses
			if r.err != nil {
				return nil, nil, r.err
			}
			all, unread = r.messages, r.messages
			go ask()
		}

		body, batch := unread[0].Body, all
		if unread = unread[1:]; len(unread) > 0 {
			return body, noAcknowledgement, nil
		}
		return body, func() error { return g.Ack(g.c.ctx, group, batch...) }, nil
	}, nil
}

// startAtEnd commits the offset of a new group, which only the remoting protocol can do.
func (g *grpcConnection) startAtEnd(group string, from *destination) error {
	r, err := dialRocketMQ(g.c)
	if err != nil {
		return err
	}
	defer func() { _ = r.socket.Close() }()
	fields := rocketmqtest.QueueFields(group, from.name, 0, wire.Int("commitOffset", from.written))
	if err := r.request(wire.UpdateConsumerOffset, nil, fields); err != nil {
		return err
	}

	response, err := r.response()
	if err == nil && response.Code != wire.Success {
		err = fmt.Errorf("a commit has failed with code %d: %s", response.Code, response.Remark)
	}
	return err
}
