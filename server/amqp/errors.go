package amqp

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// IDs of the methods that errors refer to, or that are recognized without decoding.
const (
	idConnectionStartOk wire.MethodID = 10<<16 | 11
	idConnectionTuneOk  wire.MethodID = 10<<16 | 31
	idConnectionOpen    wire.MethodID = 10<<16 | 40
	idConnectionClose   wire.MethodID = 10<<16 | 50
	idChannelOpen       wire.MethodID = 20<<16 | 10
	idChannelClose      wire.MethodID = 20<<16 | 40
	idChannelCloseOk    wire.MethodID = 20<<16 | 41
	idConsume           wire.MethodID = 60<<16 | 20
	idReject            wire.MethodID = 60<<16 | 90
)

// methodError is an error that closes the connection, with the method that caused it.
type methodError struct {
	id  wire.MethodID
	err error
}

func (e *methodError) Error() string { return e.id.String() + ": " + e.err.Error() }
func (e *methodError) Unwrap() error { return e.err }

// errClosedByClient ends the reader after the client's connection.close.
var errClosedByClient = errors.New("the client closed the connection")

// replyCodes maps the queue engine's kinds of errors to AMQP reply codes.
var replyCodes = map[refusal.Kind]uint16{
	refusal.Isolated:    wire.ConnectionForced,
	refusal.Forbidden:   wire.AccessRefused,
	refusal.NotFound:    wire.NotFound,
	refusal.Locked:      wire.ResourceLocked,
	refusal.Invalid:     wire.PreconditionFailed,
	refusal.NoVHost:     wire.NotAllowed,
	refusal.Unsupported: wire.NotImplemented,
	refusal.Unavailable: wire.InternalError,
}

// replyOf returns the AMQP reply code and text for an error. As in RabbitMQ, the text begins with the name of the code.
// The code is 0 if the client has closed the connection or the socket has failed.
func replyOf(err error) (code uint16, text string) {
	protocolErr, isProtocol := errors.AsType[*wire.Error](err)
	refused, isRefused := errors.AsType[*refusal.Error](err)
	_, isNet := errors.AsType[net.Error](err)
	switch {
	case isProtocol:
		code, text = protocolErr.Code, protocolErr.Text
	case isRefused:
		code, text = cmp.Or(replyCodes[refused.Kind], wire.InternalError), refused.Text
	case errors.Is(err, errClosedByClient), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.ErrClosedPipe),
		errors.Is(err, net.ErrClosed), errors.Is(err, os.ErrDeadlineExceeded), isNet:
		return 0, ""
	default:
		code, text = wire.InternalError, err.Error()
	}
	if name := wire.ReplyName(code); !strings.HasPrefix(text, name) {
		text = name + " - " + text
	}
	return code, text
}

func notAllowed(format string, args ...any) error {
	return &wire.Error{Code: wire.NotAllowed, Text: fmt.Sprintf(format, args...)}
}

func notImplemented(what string) error {
	return &wire.Error{Code: wire.NotImplemented, Text: what + " is not implemented"}
}

func preconditionFailed(format string, args ...any) error {
	return &wire.Error{Code: wire.PreconditionFailed, Text: fmt.Sprintf(format, args...)}
}

func unexpectedFrame(format string, args ...any) error {
	return &wire.Error{Code: wire.UnexpectedFrame, Text: fmt.Sprintf(format, args...)}
}
