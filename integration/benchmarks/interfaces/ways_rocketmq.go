//go:build benchmarks

package interfaces

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// rocketMQClient is a minimal client of a gateway port, which signs its requests in a closed cluster.
type rocketMQClient struct {
	*site
	socket *bufio.ReadWriter
	opaque int32
}

func rocketMQ(do func(j *job, c *rocketMQClient) error) way {
	return way{name: "RocketMQ", run: func(ctx context.Context, j *job) error {
		conn, err := dial(ctx, j.broker().GatewayAddr, j.tls)
		if err != nil {
			return err
		}
		return do(j, &rocketMQClient{site: j.site, socket: buffer(conn)})
	}}
}

// buffer returns a buffered connection that sends what it has before it waits for input.
func buffer(conn io.ReadWriter) *bufio.ReadWriter {
	out := bufio.NewWriterSize(conn, 64<<10)
	return bufio.NewReadWriter(bufio.NewReaderSize(flushingReader{conn, out}, 64<<10), out)
}

type flushingReader struct {
	in  io.Reader
	out *bufio.Writer
}

func (r flushingReader) Read(b []byte) (int, error) {
	if err := r.out.Flush(); err != nil {
		return 0, err
	}
	return r.in.Read(b)
}

func (c *rocketMQClient) request(code wire.Code, body []byte, fields []wire.Field) error {
	c.opaque++
	command := wire.Command{Code: code, Opaque: c.opaque, Version: wire.BrokerVersion, Fields: fields, Body: body}
	if c.closed {
		command.Sign(c.user, []byte(c.password))
	}
	_, err := c.socket.Write(command.Append(nil))
	return err
}

func (c *rocketMQClient) response() (*wire.Command, error) {
	length, err := c.socket.Peek(4)
	if err != nil {
		return nil, err
	}
	frame := make([]byte, len(length)+int(min(binary.BigEndian.Uint32(length), wire.MaxFrame)))
	if _, err := io.ReadFull(c.socket, frame); err != nil {
		return nil, err
	}

	command := &wire.Command{}
	if err := command.Decode(frame); err != nil {
		return nil, err
	}
	if command.Code != wire.Success {
		return nil, fmt.Errorf("RocketMQ's code %d: %s", command.Code, command.Remark)
	}
	return command, nil
}

func rocketMQSend(inFlight int) way {
	return rocketMQ(func(j *job, c *rocketMQClient) error {
		send := func(i int) error {
			return c.request(wire.SendMessageV2, j.messages[i], rocketmqtest.SendFields(j.name, 0))
		}
		return pipeline(j.n, inFlight, send, func() error {
			_, err := c.response()
			return err
		})
	})
}

var rocketMQPull = rocketMQ(func(j *job, c *rocketMQClient) error {
	for offset := int64(0); offset < int64(j.n); {
		fields := rocketmqtest.PullFields(j.name, j.name, 0, offset, wire.Int("maxMsgNums", window))
		if err := c.request(wire.PullMessage, nil, fields); err != nil {
			return err
		}
		response, err := c.response()
		if err != nil {
			return err
		}
		j.out.Write(response.Body)
		offset = response.Int("nextBeginOffset")
	}
	return nil
})
