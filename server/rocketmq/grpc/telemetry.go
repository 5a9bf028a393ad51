package grpc

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/iolock"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
)

// What the broker tells clients, as RocketMQ does.
const (
	receiveBatch = 32
	pushPoll     = 20 * time.Second
	sendAttempts = 3
)

// maxChecks limits the checks that wait for one stream.
const maxChecks = 16

// stream is the broker's side of a call of Telemetry.
type stream struct {
	checks atomic.Int32

	mu iolock.Mutex // guards x, and is held during a write
	x  *call        // nil once the call has ended
}

func (s *stream) send(frames []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.x == nil {
		return errClosing
	}
	if err := s.x.deliver(frames); err != nil {
		return err
	}
	return http.NewResponseController(s.x.w).Flush()
}

// telemetry serves Telemetry, on which a client exchanges its settings and receives checks.
func (x *call) telemetry() error {
	if err := x.authenticate(); err != nil {
		return err
	}
	cl, s := x.client, &stream{x: x}
	cl.mu.Lock()
	cl.stream = s
	cl.mu.Unlock()
	defer s.end(cl)

	defer context.AfterFunc(x.conn.ctx, func() { _ = x.r.Body.Close() })()
	for {
		var command messaging.TelemetryCommand
		err := x.readCommand(&command)
		switch {
		case x.conn.ctx.Err() != nil:
			return errClosing
		case errors.Is(err, io.EOF) && !errors.Is(err, messaging.ErrMalformed):
			return nil
		case err == nil && command.Settings != nil:
			err = x.answerSettings(s, command.Settings)
		}
		if err != nil {
			return err
		}
	}
}

func (s *stream) end(cl *client) {
	cl.mu.Lock()
	if cl.stream == s {
		cl.stream = nil
	}
	cl.mu.Unlock()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.x = nil
}

func (x *call) readCommand(into *messaging.TelemetryCommand) error {
	f, err := x.readFrame(messaging.MaxPlain)
	defer f.release()
	if err != nil {
		return err
	}
	return messaging.Decode(f.bytes(), into)
}

// answerSettings completes a client's settings, and sends them back. A client without a permission gets the defaults,
// because it would only report a timeout otherwise. Its next call names the permission.
func (x *call) answerSettings(s *stream, settings *messaging.Settings) error {
	cl, group := x.client, ""
	switch {
	case settings.Publishing != nil:
		for _, topic := range settings.Publishing.Topics {
			if err := checkTopic(topic.Text()); err != nil {
				return err
			}
			cl.uses(topic.Name, nil)
		}
		completeProducer(settings)
	case settings.Subscription != nil:
		for _, entry := range settings.Subscription.Subscriptions {
			if checkTopic(entry.Topic.Text()) == nil {
				cl.uses(entry.Topic.Name, entry.Expression)
			}
		}
		group = settings.Subscription.Group.Text()
		stored, _ := cl.Group(x.ctx, group)
		completeConsumer(settings, stored, cl.language)
	default:
		return refuse(messaging.BadRequest, "the settings are neither those of a producer nor those of a consumer")
	}

	err := cl.join(x.ctx, settings.ClientType, group)
	if _, invalid := errors.AsType[*codedError](err); invalid {
		return err
	}
	settings.Metric = &messaging.Metric{}
	frames, err := messaging.Append(nil, &messaging.TelemetryCommand{Status: success, Settings: settings})
	if err != nil {
		return err
	}
	return s.send(frames)
}

func completeProducer(s *messaging.Settings) {
	s.Publishing.MaxBodySize, s.Publishing.ValidateMessageType = wire.MaxBody, true
	s.BackoffPolicy = &messaging.RetryPolicy{
		MaxAttempts:        sendAttempts,
		ExponentialBackoff: doubling(10*time.Millisecond, time.Second),
	}
}

func doubling(first, last time.Duration) *messaging.ExponentialBackoff {
	return &messaging.ExponentialBackoff{Initial: durationpb.New(first), Max: durationpb.New(last), Multiplier: 2}
}

func completeConsumer(s *messaging.Settings, group config.RocketMQGroup, language string) {
	s.Subscription.Fifo = new(group.Ordered())
	s.Subscription.ReceiveBatchSize = receiveBatch
	s.Subscription.LongPollingTimeout = durationpb.New(pushPoll)
	s.BackoffPolicy = &messaging.RetryPolicy{MaxAttempts: group.Retries() + 1}

	// With a list of delays, Node.js ignores the whole policy, and gives up on an ordered message at its first failure.
	delays := group.RetryDelays()
	if language == languageNode {
		s.BackoffPolicy.ExponentialBackoff = doubling(delays[0], delays[len(delays)-1])
		return
	}
	s.BackoffPolicy.CustomizedBackoff = &messaging.CustomizedBackoff{}
	for _, d := range delays {
		s.BackoffPolicy.CustomizedBackoff.Next = append(s.BackoffPolicy.CustomizedBackoff.Next, durationpb.New(d))
	}
}

// check implements rocketmq.LinkOptions.Check.
func (cl *client) check(half *wire.Message) bool {
	cl.mu.Lock()
	s := cl.stream
	cl.mu.Unlock()
	if s == nil || s.checks.Load() >= maxChecks {
		return false
	}

	m := delivered(half, cl.language)
	id := transactionID(m.SystemProperties.MessageID, half.Offset)
	frames, err := messaging.Append(nil, &messaging.TelemetryCommand{Check: &messaging.Check{
		Message:       m,
		TransactionID: id,
	}})
	if err != nil {
		return false
	}
	s.checks.Add(1)
	go func() {
		defer s.checks.Add(-1)
		_ = s.send(frames) // The half queue repeats a check that is lost.
	}()
	return true
}
