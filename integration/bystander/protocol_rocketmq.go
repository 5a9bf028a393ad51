package bystander

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// rocketMQConnection is a minimal client that uses the first partition of a topic. It does not match responses with
// requests, so only one of its senders and receivers may wait for them. Unlike rocketmqtest.Client, it needs no test.
type rocketMQConnection struct {
	socket net.Conn
	in     *bufio.Reader
	opaque int32
}

func dialRocketMQ(c *clients) (*rocketMQConnection, error) {
	socket, err := c.dial(c.scenario.product.gateway().GatewayAddr)
	return &rocketMQConnection{socket: socket, in: bufio.NewReader(socket)}, err
}

func (r *rocketMQConnection) request(code wire.Code, body []byte, fields []wire.Field) error {
	r.opaque++
	command := wire.Command{Code: code, Opaque: r.opaque, Version: wire.BrokerVersion, Fields: fields, Body: body}
	_, err := r.socket.Write(command.Append(nil))
	return err
}

// response returns the next response, and skips the broker's own requests.
func (r *rocketMQConnection) response() (*wire.Command, error) {
	for {
		length, err := r.in.Peek(4)
		if err != nil {
			return nil, err
		}
		frame := make([]byte, len(length)+int(min(binary.BigEndian.Uint32(length), wire.MaxFrame)))
		if _, err := io.ReadFull(r.in, frame); err != nil {
			return nil, err
		}

		command := &wire.Command{}
		if err := command.Decode(frame); err != nil || command.IsResponse() {
			return command, err
		}
	}
}

func (r *rocketMQConnection) sender(to *destination) (sendFunc, error) {
	fields := rocketmqtest.SendFields(to.name, 0)
	outcome := func() error {
		response, err := r.response()
		if err == nil && response.Code != wire.Success {
			return fmt.Errorf("%w: code %d: %s", errRefused, response.Code, response.Remark)
		}
		return err
	}
	return func(body []byte) (func() error, error) { return outcome, r.request(wire.SendMessageV2, body, fields) }, nil
}

// receiver always has one pull waiting in the broker.
func (r *rocketMQConnection) receiver(from *destination, _ int) (receiveFunc, error) {
	pull := func(offset int64) error {
		return r.request(wire.PullMessage, nil, rocketmqtest.PullFields("readers", from.name, 0, offset))
	}

	var unread []byte
	return func() ([]byte, func() error, error) {
		for len(unread) == 0 {
			response, err := r.response()
			if err != nil {
				return nil, nil, err
			}
			switch response.Code {
			case wire.Success, wire.PullNotFound, wire.PullRetryImmediately:
				unread = response.Body
			default:
				return nil, nil, fmt.Errorf("a pull has failed with code %d: %s", response.Code, response.Remark)
			}
			if err := pull(response.Int("nextBeginOffset")); err != nil {
				return nil, nil, err
			}
		}

		message, rest, err := wire.ReadMessage(unread)
		unread = rest
		return message.Body, noAcknowledgement, err
	}, pull(from.written)
}
