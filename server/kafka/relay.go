package kafka

// Requests on behalf of a client
//
// The console is a Kafka client inside the broker. It acts for a user who has logged in over HTTP, but has no password
// for the Kafka port. It therefore passes its request frames to Relay with the user's identity, and they go through the
// same limits, authorization and handlers as any other request.
//
// A request for another broker travels in tagged fields of DescribeCluster. Only the inter-broker connection accepts
// these fields, so a client cannot claim an identity.

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

const (
	// relayTag is the tagged field that holds the request or response frame. relayedTag holds the client's identity, as
	// a Relayed value in JSON.
	relayTag   = 64_410
	relayedTag = 64_411
	// maxRelayAnswer limits a response. Inter-broker calls are limited to 32 MiB.
	maxRelayAnswer = 31 << 20
)

// Relayed identifies the client of a relayed request.
type Relayed struct {
	Client   auth.Identity
	Listener string // the listener whose addresses the response contains
}

// Relay passes a Kafka request frame to a broker, which serves it as if the client had sent it. It returns the response
// frame. Both frames include their length prefix.
func (s *Server) Relay(ctx context.Context, node int32, from Relayed, frame []byte) ([]byte, error) {
	if node == s.node.Self() {
		return s.serveRelayed(ctx, from, frame)
	}
	who, err := json.Marshal(from)
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(relayTag, frame)
	req.UnknownTags.Set(relayedTag, who)
	resp, err := s.node.Forward(ctx, node, req)
	if err != nil {
		return nil, err
	}
	answer := api.TagValue(&resp.(*kmsg.DescribeClusterResponse).UnknownTags, relayTag)
	if answer == nil {
		return nil, fmt.Errorf("broker %d has an older version, which does not accept requests from the console", node)
	}
	return answer, nil
}

// ServeBroker serves a request from another broker (cluster.Node.OnForwarded). The other broker sends it either for
// itself or on behalf of a client.
func (s *Server) ServeBroker(ctx context.Context, from int32, req kmsg.Request) (kmsg.Response, error) {
	carrier, ok := req.(*kmsg.DescribeClusterRequest)
	if !ok || api.TagValue(&carrier.UnknownTags, relayedTag) == nil {
		return s.ServeForwarded(ctx, from, req)
	}
	var client Relayed
	if err := json.Unmarshal(api.TagValue(&carrier.UnknownTags, relayedTag), &client); err != nil {
		return nil, err
	}
	answer, err := s.serveRelayed(ctx, client, api.TagValue(&carrier.UnknownTags, relayTag))
	if err != nil {
		return nil, err
	}
	resp := carrier.ResponseKind().(*kmsg.DescribeClusterResponse)
	resp.UnknownTags.Set(relayTag, answer)
	return resp, nil
}

// serveRelayed serves one request on an in-memory connection.
func (s *Server) serveRelayed(ctx context.Context, from Relayed, frame []byte) (answer []byte, err error) {
	if !s.relays.Enter() {
		return nil, errors.New("the broker is stopping")
	}
	defer s.relays.Leave()
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("panic while reading a relayed request", "panic", p)
			err = fmt.Errorf("kafka: panic: %v", p)
		}
	}()

	nc := &memoryConn{remote: &net.TCPAddr{IP: net.ParseIP(from.Client.Host)}}
	k := newConn(s, s.listener.Adopt(nc, from.Listener, from.Client))
	k.relayed = true
	k.openGateway(nil) // The console ends its own sessions with their users.
	defer k.client.Close()
	defer k.cancel()
	defer context.AfterFunc(ctx, k.cancel)()
	k.br = bufio.NewReaderSize(bytes.NewReader(frame), readBuffer)
	r, err := k.readRequest()
	if err != nil {
		return nil, err
	}

	defer k.endHandling()
	k.handle(r)
	k.flush()
	switch {
	case nc.tooLarge:
		return nil, fmt.Errorf("the answer has more than %d MiB", maxRelayAnswer>>20)
	case k.broken || len(nc.written) == 0:
		return nil, errors.Join(errors.New("the request was not answered"), ctx.Err())
	}
	return nc.written, nil
}

// memoryConn keeps what is written to it. Nothing can be read from it.
type memoryConn struct {
	remote   net.Addr
	written  []byte
	tooLarge bool
}

func (c *memoryConn) Write(b []byte) (int, error) {
	if len(c.written)+len(b) > maxRelayAnswer {
		c.tooLarge = true
		return 0, errAnswerTooLarge
	}
	if c.written == nil && len(b) >= protocol.FrameLenSize { // preallocate from the length prefix, because a large frame arrives in many writes
		c.written = make([]byte, 0, protocol.FrameLenSize+min(binary.BigEndian.Uint32(b), maxRelayAnswer))
	}
	c.written = append(c.written, b...)
	return len(b), nil
}

func (*memoryConn) Read([]byte) (int, error)         { return 0, net.ErrClosed }
func (*memoryConn) Close() error                     { return nil }
func (*memoryConn) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (c *memoryConn) RemoteAddr() net.Addr           { return c.remote }
func (*memoryConn) SetDeadline(time.Time) error      { return nil }
func (*memoryConn) SetReadDeadline(time.Time) error  { return nil }
func (*memoryConn) SetWriteDeadline(time.Time) error { return nil }
