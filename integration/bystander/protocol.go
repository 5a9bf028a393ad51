package bystander

import (
	"errors"
	"fmt"
)

// A Protocol is a way for clients to reach a broker.
type Protocol string

// The protocols. Kafka and RocketMQ clients use only topics here, and the others also use queues.
const (
	Kafka    Protocol = "kafka"
	AMQP     Protocol = "amqp"
	AMQP10   Protocol = "amqp10"
	RocketMQ Protocol = "rocketmq"
	GRPC     Protocol = "grpc" // RocketMQ 5
	ZeroMQ   Protocol = "zeromq"
)

// Protocols lists all protocols.
var Protocols = []Protocol{Kafka, AMQP, AMQP10, RocketMQ, GRPC, ZeroMQ}

func (p Protocol) hasQueues() bool { return p != Kafka && p != RocketMQ && p != GRPC }

// errRefused is the outcome of a message that the broker has not stored. The sender can continue.
var errRefused = errors.New("the broker has refused a message")

// A connection carries senders and receivers, which end with its clients. With Kafka and ZeroMQ, each of them has its
// own sockets.
type connection interface {
	sender(to *destination) (sendFunc, error)
	// receiver returns when the subscription exists. A receiver of a topic gets only later messages.
	receiver(from *destination, prefetch int) (receiveFunc, error)
}

type (
	// A sendFunc sends a message without waiting for its outcome. Another goroutine calls the returned functions in
	// order. Each waits for one outcome, which is nil if a message is stored. The body must not change.
	sendFunc func(body []byte) (outcome func() error, err error)
	// A receiveFunc waits for the next message. The body is valid until the next call.
	receiveFunc func() (body []byte, acknowledge func() error, err error)
)

// noAcknowledgement stands in for the acknowledgement of a protocol that has none.
func noAcknowledgement() error { return nil }

// connect opens a connection to the broker that all clients use.
func (c *clients) connect(p Protocol) (connection, error) {
	switch p {
	case Kafka:
		return kafkaConnection{c}, nil
	case AMQP:
		return dialAMQP(c, c.scenario.product.Addrs[0])
	case AMQP10:
		return dialAMQP10(c)
	case RocketMQ:
		return dialRocketMQ(c)
	case GRPC:
		return dialGRPC(c)
	case ZeroMQ:
		return zeroMQConnection{c}, nil
	}
	return nil, fmt.Errorf("there is no protocol %q", p)
}

// sender opens a sender on a new connection.
func (c *clients) sender(p Protocol, to *destination) (sendFunc, error) {
	conn, err := c.connect(p)
	if err != nil {
		return nil, err
	}
	return conn.sender(to)
}
