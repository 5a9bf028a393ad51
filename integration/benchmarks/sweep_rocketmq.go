//go:build benchmarks

package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// pullClient is a minimal RocketMQ client with one request in flight.
type pullClient struct {
	socket net.Conn
	in     *bufio.Reader
	frame  []byte // reused for each response
	opaque int32
}

// dialRocketMQ connects clients to the gateway of the broker that the clients use. They are closed when the probe ends.
func (p *probe) dialRocketMQ(count int) ([]*pullClient, error) {
	clients := make([]*pullClient, count)
	for i := range clients {
		socket, err := new(net.Dialer).DialContext(p.ctx, "tcp", p.broker().GatewayAddr)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(p.ctx, func() { _ = socket.Close() })
		clients[i] = &pullClient{socket: socket, in: bufio.NewReader(socket)}
	}
	return clients, nil
}

func (c *pullClient) request(code wire.Code, body []byte, fields []wire.Field) error {
	c.opaque++
	command := wire.Command{Code: code, Opaque: c.opaque, Version: wire.BrokerVersion, Fields: fields, Body: body}
	_, err := c.socket.Write(command.Append(nil))
	return err
}

// response skips the broker's own requests, and returns an error unless the response reports success. The result is
// valid until the next call.
func (c *pullClient) response() (*wire.Command, error) {
	for {
		prefix, err := c.in.Peek(4)
		if err != nil {
			return nil, err
		}
		size := len(prefix) + int(min(binary.BigEndian.Uint32(prefix), wire.MaxFrame))
		c.frame = slices.Grow(c.frame[:0], size)[:size]
		if _, err := io.ReadFull(c.in, c.frame); err != nil {
			return nil, err
		}

		command := &wire.Command{}
		if err := command.Decode(c.frame); err != nil {
			return nil, err
		}
		if !command.IsResponse() {
			continue
		}
		if command.Code != wire.Success {
			return nil, fmt.Errorf("the response has the code %d: %s", command.Code, command.Remark)
		}
		return command, nil
	}
}

func (c *pullClient) requestPull(topic string, queue int, offset int64) error {
	return c.request(wire.PullMessage, nil, rocketmqtest.PullFields("readers", topic, queue, offset))
}

// pull lets each client read a backlog with pulls of the default size. A client takes the partitions in turn, and
// starts a partition again at its end.
func (p *probe) pull() (float64, error) {
	if err := p.filledTopic(); err != nil {
		return 0, err
	}
	clients, err := p.dialRocketMQ(p.clients)
	if err != nil {
		return 0, err
	}

	pulls, offsets := make([]int, p.clients), make([]int64, p.clients*p.partitions)
	end := int64(p.backlog() / p.partitions)
	return p.closedLoop(p.clients, func(i int) (int, error) {
		pulls[i]++
		queue := (i + pulls[i]) % p.partitions
		offset := &offsets[i*p.partitions+queue]
		if *offset >= end {
			*offset = 0
		}
		if err := clients[i].requestPull(p.topic.name, queue, *offset); err != nil {
			return 0, err
		}
		response, err := clients[i].response()
		if err != nil {
			return 0, err
		}

		// The backlog has no gaps, so the offsets give the number of messages.
		first := *offset
		*offset = response.Int("nextBeginOffset")
		return int(*offset - first), nil
	})
}

// pullNew sends one message at a time, and waits until the waiting pull of every client has returned it.
func (p *probe) pullNew() (float64, error) {
	if err := p.emptyTopic(); err != nil {
		return 0, err
	}
	clients, err := p.dialRocketMQ(1 + p.clients)
	if err != nil {
		return 0, err
	}

	sender, readers := clients[0], clients[1:]
	body, fields := make([]byte, p.sizeBytes), rocketmqtest.SendFields(p.topic.name, 0)
	var offset int64
	return p.closedLoop(1, func(int) (int, error) {
		for _, reader := range readers {
			if err := reader.requestPull(p.topic.name, 0, offset); err != nil {
				return 0, err
			}
		}
		if err := sender.request(wire.SendMessageV2, body, fields); err != nil {
			return 0, err
		}
		for _, c := range clients {
			if _, err := c.response(); err != nil {
				return 0, err
			}
		}
		offset++
		return 1, nil
	})
}
