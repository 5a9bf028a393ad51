package grpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/server/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// success is the status of a call that has succeeded. It must not be modified.
var success = &messaging.Status{Code: messaging.OK, Message: "OK"}

// codedError is an error with its code.
type codedError struct {
	code messaging.Code
	text string
}

func (e *codedError) Error() string { return e.text }

func refuse(code messaging.Code, format string, args ...any) error {
	return &codedError{code, fmt.Sprintf(format, args...)}
}

// The codes for the refusals of the core, first by their kinds. Clients repeat a call after the others.
var (
	kindCodes = map[refusal.Kind]messaging.Code{
		refusal.TooLarge: messaging.BodyTooLarge, refusal.Throttled: messaging.TooManyRequests,
		refusal.Full: messaging.TooManyRequests, refusal.Invalid: messaging.BadRequest,
		refusal.Unsupported: messaging.BadRequest,
	}
	remotingCodes = map[wire.Code]messaging.Code{
		wire.NoPermission: messaging.Forbidden, wire.TopicNotExist: messaging.TopicNotFound,
		wire.MessageIllegal: messaging.BadRequest, wire.IllegalOperation: messaging.BadRequest,
		wire.SubscriptionParseFailed: messaging.IllegalFilterExpression,
	}
)

// statusOf returns the status for an error, which may be nil.
func statusOf(err error) *messaging.Status {
	if err == nil {
		return success
	}
	text := err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		text = "the cluster did not respond in time"
	}
	return &messaging.Status{Code: codeOf(err), Message: strings.ToValidUTF8(text, "?")}
}

func codeOf(err error) messaging.Code {
	if e, ok := errors.AsType[*codedError](err); ok {
		return e.code
	}
	if e, ok := errors.AsType[*rocketmq.Refusal](err); ok {
		return cmp.Or(kindCodes[e.Kind], remotingCodes[e.Code], messaging.InternalServerError)
	}
	switch {
	case errors.Is(err, messaging.ErrTooLarge):
		return messaging.PayloadTooLarge
	case errors.Is(err, messaging.ErrMalformed), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return messaging.BadRequest
	case errors.Is(err, listener.ErrOverBudget), errors.Is(err, listener.ErrEvicted):
		return messaging.TooManyRequests
	}
	return messaging.InternalServerError
}

// streamStatus returns the status of gRPC with which a code ends the stream Telemetry.
func streamStatus(code messaging.Code) string {
	switch {
	case code == messaging.Unauthorized:
		return statusUnauthenticated
	case code < messaging.InternalServerError && code != messaging.TooManyRequests:
		return statusInvalidArgument
	}
	return statusUnavailable
}

// checkName refuses a topic or a group that RocketMQ's clients would not accept. A dot is allowed for Kafka's topics.
func checkName(code messaging.Code, what, name string, longest int) error {
	invalid := func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune("%|_-.", c)
	}
	if name == "" || len(name) > longest || strings.ContainsFunc(name, invalid) {
		return refuse(code, "the name of a %s has 1 to %d letters, digits and characters of %%|_-.", what, longest)
	}
	return nil
}

func checkTopic(name string) error {
	if meta.IsReservedForRocketMQ(name) && !strings.HasPrefix(name, "%") {
		return refuse(messaging.IllegalTopic, "the topic name %.200q is reserved", name)
	}
	return checkName(messaging.IllegalTopic, "topic", name, wire.MaxTopic)
}

func checkGroup(name string) error {
	const longest = 255
	return checkName(messaging.IllegalConsumerGroup, "group", name, longest)
}
