package amqpconn

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// ErrClosedByClient ends the reader after the client has asked to close the connection.
var ErrClosedByClient = errors.New("the client closed the connection")

// replyCodes maps the kinds of refusals to AMQP reply codes.
var replyCodes = map[refusal.Kind]uint16{
	refusal.Isolated:    wire.ConnectionForced,
	refusal.Forbidden:   wire.AccessRefused,
	refusal.NotFound:    wire.NotFound,
	refusal.Locked:      wire.ResourceLocked,
	refusal.Invalid:     wire.PreconditionFailed,
	refusal.NoVHost:     wire.NotAllowed,
	refusal.Unsupported: wire.NotImplemented,
	refusal.Unavailable: wire.InternalError,
	refusal.Denied:      wire.AccessRefused,
	refusal.ReadOnly:    wire.AccessRefused,
	refusal.BrokersOnly: wire.AccessRefused,
	refusal.TooLarge:    wire.PreconditionFailed,
	refusal.Full:        wire.ResourceError,
	refusal.Throttled:   wire.ResourceError,
	refusal.Uncertain:   wire.ConnectionForced,
}

// Classify returns the AMQP reply code and text for an error.
// The code is 0 if the client has closed the connection or the socket has failed.
func Classify(err error) (code uint16, text string) {
	protocolErr, isProtocol := errors.AsType[*wire.Error](err)
	refused, isRefused := errors.AsType[*refusal.Error](err)
	_, isNet := errors.AsType[net.Error](err)
	switch {
	case isProtocol:
		code, text = protocolErr.Code, protocolErr.Text
	case gateway.IsStorageFull(err): // The code means "try again later", and leaves the other channels open.
		code, text = wire.ContentTooLarge, err.Error()
	case isRefused:
		code, text = cmp.Or(replyCodes[refused.Kind], wire.InternalError), textOf(refused)
	case errors.Is(err, ErrClosedByClient), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF),
		errors.Is(err, io.ErrClosedPipe), errors.Is(err, net.ErrClosed), errors.Is(err, os.ErrDeadlineExceeded), isNet:
		return 0, ""
	default:
		code, text = wire.InternalError, err.Error()
	}
	return code, text
}

// textOf returns the text of a refusal. For a missing permission, that is RabbitMQ's text.
func textOf(refused *refusal.Error) string {
	denial, ok := errors.AsType[*gateway.Denial](refused)
	if !ok {
		return refused.Text
	}

	r, what := denial.Missing, "queue"
	if r.IsExchange() {
		what = "exchange"
	}
	return fmt.Sprintf("access to %s '%s' in vhost '%s' refused for user '%s'", what, r.Name, r.VHost(), denial.User)
}

// Forced returns the error for a connection that the broker closes although the client did nothing wrong. Clients
// reconnect after this error.
func Forced(reason string) error {
	return wire.Errorf(wire.ConnectionForced, "broker forced connection closure with reason '%s'", reason)
}
