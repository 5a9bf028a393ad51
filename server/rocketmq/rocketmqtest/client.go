// Package rocketmqtest is a minimal RocketMQ client for tests. It sends single requests on one connection.
package rocketmqtest

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// Client is a connection to a broker. Start, OneWay and Answer may be called concurrently. The methods that wait fail
// the test, so only the test's goroutine may call them.
type Client struct {
	// Requests receives the broker's requests, and drops them while it is full.
	Requests chan *wire.Command
	// Closed is closed when the connection has ended.
	Closed chan struct{}
	// Encoding, Language and Version apply to the following requests.
	Encoding wire.Encoding
	Language wire.Language
	Version  int32

	t  testing.TB
	nc net.Conn

	mu           sync.Mutex // guards the fields below, and writes to nc
	user, secret string
	opaque       int32
	waiting      map[int32]chan *wire.Command
}

// Dial connects to a broker. The connection is closed when the test ends.
func Dial(t testing.TB, address string) *Client {
	t.Helper()
	nc, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", address)
	testkit.Must(t, err)
	return New(t, nc)
}

// New is like Dial for an existing connection.
func New(t testing.TB, nc net.Conn) *Client {
	c := &Client{
		Requests: make(chan *wire.Command, 1024), Closed: make(chan struct{}), Version: wire.BrokerVersion, t: t,
		nc:      nc,
		waiting: map[int32]chan *wire.Command{},
	}
	go c.read()
	t.Cleanup(c.Close)
	return c
}

// Close closes the connection.
func (c *Client) Close() {
	_ = c.nc.Close()
	<-c.Closed
}

func (c *Client) read() {
	defer close(c.Closed)
	for {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(c.nc, frame); err != nil {
			return
		}
		frame = append(frame, make([]byte, min(binary.BigEndian.Uint32(frame), wire.MaxFrame))...)
		if _, err := io.ReadFull(c.nc, frame[4:]); err != nil {
			return
		}
		command := &wire.Command{}
		if err := command.Decode(frame); err != nil {
			c.t.Errorf("the broker sent an invalid frame: %v", err)
			return
		}
		to := c.Requests
		if command.IsResponse() {
			c.mu.Lock()
			to = c.waiting[command.Opaque]
			delete(c.waiting, command.Opaque)
			c.mu.Unlock()
		}
		if to == nil {
			c.t.Errorf("the broker sent a response that nobody waits for: code %d, %s", command.Code, command.Remark)
		}
		select {
		case to <- command:
		default:
		}
	}
}

// Sign makes the client sign its following requests.
func (c *Client) Sign(user, secret string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.user, c.secret = user, secret
}

func (c *Client) request(command *wire.Command, response chan *wire.Command) {
	c.mu.Lock()
	c.opaque++
	command.Opaque, command.Encoding, command.Version = c.opaque, c.Encoding, c.Version
	command.Language = c.Language
	if c.user != "" {
		command.Sign(c.user, []byte(c.secret))
	}
	if response != nil {
		c.waiting[command.Opaque] = response
	}
	c.mu.Unlock()
	_, _ = c.nc.Write(command.Append(nil)) // Await reports a closed connection
}

// Start sends a request, and returns the channel that receives its response.
func (c *Client) Start(code wire.Code, body []byte, fields ...wire.Field) <-chan *wire.Command {
	response := make(chan *wire.Command, 1)
	c.request(&wire.Command{Code: code, Fields: fields, Body: body}, response)
	return response
}

// OneWay sends a request that gets no response.
func (c *Client) OneWay(code wire.Code, body []byte, fields ...wire.Field) {
	c.request(&wire.Command{Code: code, Flag: wire.FlagOneWay, Fields: fields, Body: body}, nil)
}

// Answer responds to a request of the broker.
func (c *Client) Answer(request *wire.Command, code wire.Code, body []byte, fields ...wire.Field) {
	response := request.Response(code)
	response.Fields, response.Body = fields, body
	_, _ = c.nc.Write(response.Append(nil))
}

// Await returns the next command from a channel of Start, or from Requests.
func (c *Client) Await(commands <-chan *wire.Command) *wire.Command {
	c.t.Helper()
	timeout := time.NewTimer(testkit.Timeout)
	defer timeout.Stop()
	select {
	case command := <-commands:
		return command
	case <-timeout.C:
		c.t.Fatal("timed out waiting for the broker")
	case <-c.Closed:
	}
	if len(commands) == 0 {
		c.t.Fatal("the broker has closed the connection")
	}
	return <-commands
}

// Do sends a request and returns its response.
func (c *Client) Do(code wire.Code, body []byte, fields ...wire.Field) *wire.Command {
	c.t.Helper()
	return c.Await(c.Start(code, body, fields...))
}

// Must is like Do, but fails the test unless the request succeeds.
func (c *Client) Must(code wire.Code, body []byte, fields ...wire.Field) *wire.Command {
	c.t.Helper()
	response := c.Do(code, body, fields...)
	if response.Code != wire.Success {
		c.t.Fatalf("request %d failed with code %d: %s", code, response.Code, response.Remark)
	}
	return response
}
