//go:build linux

package simulation

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit/simnet"
)

// clientConn sends one request at a time in a protocol whose frames start with their length. It stays with its broker
// until it is closed, even if that broker is cut off from the cluster. It belongs to one goroutine.
//
// Client libraries hold mutexes during requests, which would stop the simulated clock.
type clientConn struct {
	host *simnet.Host
	find func() (address string, err error) // chooses the broker for a new connection
	conn net.Conn                           // nil until the next request
}

// exchange sends a frame and returns the response's frame. After an error, the caller must call close.
func (c *clientConn) exchange(request []byte) ([]byte, error) {
	if err := c.connect(); err != nil {
		return nil, err
	}
	_ = c.conn.SetDeadline(time.Now().Add(answerLimit))
	if _, err := c.conn.Write(request); err != nil {
		return nil, err
	}
	frame := make([]byte, 4)
	if _, err := io.ReadFull(c.conn, frame); err != nil {
		return nil, err
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
	_, err := io.ReadFull(c.conn, frame[4:])
	return frame, err
}

func (c *clientConn) connect() error {
	if c.conn != nil {
		return nil
	}
	address, err := c.find()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	c.conn, err = c.host.Dial(ctx, address)
	return err
}

func (c *clientConn) close() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}

// askKafka sends a Kafka request, which must have a flexible version.
func askKafka[R kmsg.Response](c *clientConn, request kmsg.Request) (R, error) {
	const headerBytes = 9 // the length, the correlation ID, and no tagged fields
	response := request.ResponseKind().(R)
	frame, err := c.exchange(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1))
	if err != nil {
		return response, err
	}
	return response, response.ReadFrom(frame[headerBytes:])
}
