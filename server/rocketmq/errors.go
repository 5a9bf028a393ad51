package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// maxRemark limits the text of an error, which may quote the client.
const maxRemark = 1000

// codedError is an error with its response code.
type codedError struct {
	code wire.Code
	text string
	kind refusal.Kind // optional; gRPC has more codes than remoting
}

func (e *codedError) Error() string { return e.text }

func refuse(code wire.Code, format string, args ...any) error {
	return &codedError{code: code, text: fmt.Sprintf(format, args...)}
}

func noTopic(name string) error {
	return refuse(wire.TopicNotExist, "the topic %.200q does not exist", name)
}

// refused converts an error to a response. If the client will not receive the response, the error is logged.
func (r *request) refused(err error) reply {
	err = translate(err)
	s, text := r.conn.s, err.Error()
	if r.session != nil {
		text = r.space().Text(text)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		text = "the cluster did not respond in time"
	}
	re := reply{code: codeOf(err, carriesMessages(r.Code)), remark: text[:min(len(text), maxRemark)]}
	s.m.errors.WithLabelValues(strconv.Itoa(int(re.code))).Inc()
	if (r.IsOneWay() || r.silent()) && s.unheard.Add(r.conn.remote.Addr().String()+" "+r.handler.name, "") {
		s.log.Warn("a RocketMQ request failed, and its client receives no error",
			"remote", r.conn.remote, "request", r.handler.name, "err", re.remark)
	}
	return re
}

// refusalCodes has the code of each kind of refusal. Clients repeat a request after ServiceNotAvailable.
var refusalCodes = map[refusal.Kind]wire.Code{
	refusal.NotFound: wire.TopicNotExist,

	refusal.Denied:      wire.NoPermission,
	refusal.Forbidden:   wire.NoPermission,
	refusal.ReadOnly:    wire.NoPermission,
	refusal.BrokersOnly: wire.NoPermission,

	refusal.Invalid:     wire.MessageIllegal,
	refusal.Unsupported: wire.MessageIllegal,
	refusal.TooLarge:    wire.MessageIllegal,

	refusal.Isolated:    wire.ServiceNotAvailable,
	refusal.Locked:      wire.ServiceNotAvailable,
	refusal.NoVHost:     wire.ServiceNotAvailable,
	refusal.Unavailable: wire.ServiceNotAvailable,
	refusal.Full:        wire.ServiceNotAvailable,
	refusal.Throttled:   wire.ServiceNotAvailable,
	refusal.Uncertain:   wire.ServiceNotAvailable,
}

// translate gives some of the gateway's errors the texts that RocketMQ clients receive for them.
func translate(err error) error {
	if e, ok := errors.AsType[*gateway.Denial](err); ok {
		return refuse(refusalCodes[refusal.Denied], "the user %s lacks the permission %s", e.User, e.Missing.Describe())
	}
	if e, ok := errors.AsType[*gateway.OverQuota](err); ok {
		return refuse(refusalCodes[refusal.Throttled], "the client is over its quota %s", e.Quota)
	}
	if errors.Is(err, gateway.ErrDeliveriesFull) {
		return refuse(wire.SystemError, "%v", err)
	}
	return err
}

// refusedByTopic is translate for the errors of a write that concern its topic.
func refusedByTopic(topic string, err error) error {
	switch {
	case errors.Is(err, rpc.ErrTooLarge):
		return tooLargeFor(topic)
	case errors.Is(err, gateway.ErrKeyless):
		return refuse(wire.MessageIllegal, "the topic %q is compacted, so each message needs a key", topic)
	}
	return err
}

// codeOf returns the response code of an error. It is never one that clients take for a stored message (rule R1).
func codeOf(err error, sending bool) wire.Code {
	invalid := wire.SystemError
	if sending {
		invalid = wire.MessageIllegal // clients do not repeat the send
	}
	if e, ok := errors.AsType[*codedError](err); ok {
		return e.code
	}
	if e, ok := errors.AsType[*refusal.Error](err); ok {
		code := cmp.Or(refusalCodes[e.Kind], wire.ServiceNotAvailable)
		if code == wire.MessageIllegal {
			return invalid
		}
		return code
	}
	if _, ok := errors.AsType[*meta.Error](err); ok {
		return wire.SystemError
	}
	switch {
	case errors.Is(err, wire.ErrMalformed), errors.Is(err, wire.ErrTooLarge):
		return invalid
	case errors.Is(err, reader.ErrNoPartition):
		return wire.TopicNotExist
	}
	return wire.ServiceNotAvailable
}
