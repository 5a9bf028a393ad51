package rocketmqtest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
)

// GRPC is a minimal client of RocketMQ 5's protocol. Its methods may be called concurrently, and never fail a test. Its
// fields may be set before the first call.
type GRPC struct {
	ID, Language string
	User, Secret string
	Date         time.Time // of signatures; the default is the present
	// Timeout, if set, is what the broker is told instead of the deadline of a call.
	Timeout time.Duration

	transport *http.Transport
}

// NewGRPC returns a client that connects when it needs to. The function dial may return a connection with TLS.
func NewGRPC(dial func(context.Context) (net.Conn, error)) *GRPC {
	transport := &http.Transport{
		Protocols: new(http.Protocols), DisableCompression: true, MaxConnsPerHost: 1,
		HTTP2:       &http.HTTP2Config{StrictMaxConcurrentRequests: true},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	return &GRPC{ID: rand.Text(), Language: "JAVA", transport: transport}
}

// DialGRPC is NewGRPC for an address without TLS.
func DialGRPC(address string) *GRPC {
	return NewGRPC(func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	})
}

// Close closes the connection once no call uses it.
func (c *GRPC) Close() { c.transport.CloseIdleConnections() }

// StatusError is a status other than OK.
type StatusError messaging.Status

func (e *StatusError) Error() string { return fmt.Sprintf("status %d: %s", e.Code, e.Message) }

// CodeOf returns the code of a call's result, or 0 if the call has failed without a status.
func CodeOf(err error) messaging.Code {
	if e, ok := errors.AsType[*StatusError](err); ok {
		return e.Code
	}
	if err == nil {
		return messaging.OK
	}
	return 0
}

func errorOf(s *messaging.Status) error {
	if s == nil || s.Code == messaging.OK {
		return nil
	}
	return (*StatusError)(s)
}

// Stream is the response to a call.
type Stream struct{ response *http.Response }

// Open starts a call whose request has any bytes. The caller must close the result.
func (c *GRPC) Open(ctx context.Context, method string, body io.Reader) (*Stream, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://broker"+messaging.Service+method, body)
	if err != nil {
		return nil, err
	}
	date := time.Now()
	if !c.Date.IsZero() {
		date = c.Date
	}
	h, text := request.Header, date.UTC().Format("20060102T150405Z")
	for name, value := range map[string]string{
		"Content-Type": "application/grpc", "Te": "trailers", "X-Mq-Client-Id": c.ID, "X-Mq-Language": c.Language,
		"X-Mq-Client-Version": "5.0.8", "X-Mq-Date-Time": text, "X-Mq-Protocol": "v2",
	} {
		h[name] = []string{value}
	}
	if deadline, ok := ctx.Deadline(); ok {
		timeout := cmp.Or(c.Timeout, time.Until(deadline))
		h.Set("Grpc-Timeout", strconv.FormatInt(max(timeout.Milliseconds(), 1), 10)+"m")
	}
	if c.User != "" {
		mac := hmac.New(sha1.New, []byte(c.Secret))
		mac.Write([]byte(text))
		h.Set("Authorization", "MQv2-HMAC-SHA1 Credential="+c.User+", SignedHeaders=x-mq-date-time, Signature="+
			hex.EncodeToString(mac.Sum(nil)))
	}

	response, err := c.transport.RoundTrip(request) //nolint:bodyclose // Stream.Close closes it.
	if err != nil {
		return nil, err
	}
	return &Stream{response}, nil
}

// Next decodes the next part of the response. It returns io.EOF if the call has ended with success.
func (s *Stream) Next(into messaging.Payload) error {
	var prefix [messaging.PrefixSize]byte
	_, err := io.ReadFull(s.response.Body, prefix[:])
	if errors.Is(err, io.EOF) {
		for _, h := range []http.Header{s.response.Trailer, s.response.Header} {
			if status := h.Get("Grpc-Status"); status != "" && status != "0" {
				return fmt.Errorf("gRPC status %s: %s", status, h.Get("Grpc-Message"))
			}
		}
	}
	if err != nil {
		return err
	}

	size, err := messaging.Size(prefix, 2*messaging.MaxRequest)
	if err != nil {
		return err
	}
	encoded := make([]byte, size)
	if _, err := io.ReadFull(s.response.Body, encoded); err != nil {
		return fmt.Errorf("the response is incomplete: %s", err.Error())
	}
	return messaging.Decode(encoded, into)
}

// Close ends the call.
func (s *Stream) Close() { _ = s.response.Body.Close() }

func (c *GRPC) start(ctx context.Context, method string, request messaging.Payload) (*Stream, error) {
	frame, err := messaging.Append(nil, request)
	if err != nil {
		return nil, err
	}
	return c.Open(ctx, method, bytes.NewReader(frame))
}

// Call makes a call with one response. It does not examine the status in the response.
func (c *GRPC) Call(ctx context.Context, method string, request, response messaging.Payload) error {
	s, err := c.start(ctx, method, request)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.Next(response); err != nil {
		return err
	}
	if err := s.Next(&messaging.StatusResponse{}); !errors.Is(err, io.EOF) {
		return errors.Join(errors.New("the response does not end"), err)
	}
	return nil
}

// Do is like Call, and returns only the status.
func (c *GRPC) Do(ctx context.Context, method string, request messaging.Payload) error {
	var response messaging.StatusResponse
	if err := c.Call(ctx, method, request, &response); err != nil {
		return err
	}
	return errorOf(response.Status)
}

// Name returns a topic or a group.
func Name(name string) *messaging.Resource { return &messaging.Resource{Name: name} }

// Message returns a normal message with a new ID.
func Message(topic, body string) *messaging.Message {
	system := &messaging.System{MessageID: rand.Text(), MessageType: messaging.Normal, BodyEncoding: messaging.Identity}
	return &messaging.Message{Topic: Name(topic), Body: []byte(body), SystemProperties: system}
}

// Send sends messages, and returns the result for the first.
func (c *GRPC) Send(ctx context.Context, messages ...*messaging.Message) (*messaging.SendResult, error) {
	var response messaging.SendMessageResponse
	if err := c.Call(ctx, "SendMessage", &messaging.SendMessageRequest{Messages: messages}, &response); err != nil {
		return nil, err
	}
	if err := errorOf(response.Status); err != nil {
		return nil, err
	}
	return response.Entries[0], nil
}

// ReceiveRequest returns the request of a simple consumer for up to 32 messages.
func ReceiveRequest(group, topic string, invisible, wait time.Duration) *messaging.ReceiveMessageRequest {
	return &messaging.ReceiveMessageRequest{
		Group: Name(group), MessageQueue: &messaging.Queue{Topic: Name(topic)}, BatchSize: 32,
		FilterExpression:  &messaging.Filter{Type: messaging.FilterTag, Expression: "*"},
		InvisibleDuration: durationpb.New(invisible), LongPollingTimeout: durationpb.New(wait),
	}
}

// Receive returns messages, or none if the wait has ended.
func (c *GRPC) Receive(ctx context.Context, r *messaging.ReceiveMessageRequest) (list []*messaging.Message, _ error) {
	s, err := c.start(ctx, "ReceiveMessage", r)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	for {
		var part messaging.ReceiveMessageResponse
		switch err := s.Next(&part); {
		case errors.Is(err, io.EOF):
			return list, nil
		case err != nil:
			return nil, err
		case part.Message != nil:
			list = append(list, part.Message)
		case part.Status != nil && part.Status.Code != messaging.OK && part.Status.Code != messaging.MessageNotFound:
			return nil, errorOf(part.Status)
		}
	}
}

// Ack acknowledges messages of one topic.
func (c *GRPC) Ack(ctx context.Context, group string, messages ...*messaging.Message) error {
	r := &messaging.AckMessageRequest{Group: Name(group), Topic: messages[0].Topic}
	for _, m := range messages {
		s := m.SystemProperties
		r.Entries = append(r.Entries, &messaging.AckEntry{MessageID: s.MessageID, ReceiptHandle: s.ReceiptHandle})
	}
	return c.Do(ctx, "AckMessage", r)
}

// Postpone changes the invisible time of a message.
func (c *GRPC) Postpone(ctx context.Context, group string, m *messaging.Message, d time.Duration) error {
	return c.Do(ctx, "ChangeInvisibleDuration", &messaging.ChangeInvisibleDurationRequest{
		Group: Name(group), Topic: m.Topic, ReceiptHandle: m.SystemProperties.ReceiptHandle,
		InvisibleDuration: durationpb.New(d),
	})
}

// Telemetry opens that stream, and sends the settings. The stream ends with ctx.
func (c *GRPC) Telemetry(ctx context.Context, settings *messaging.Settings) (*Stream, error) {
	frame, err := messaging.Append(nil, &messaging.TelemetryCommand{Settings: settings})
	if err != nil {
		return nil, err
	}
	rest, open := io.Pipe()
	context.AfterFunc(ctx, func() { _ = open.Close() })
	return c.Open(ctx, "Telemetry", struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(frame), rest), rest})
}
