package amqp

import (
	"errors"
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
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
	idReject            wire.MethodID = 60<<16 | 90
)

// methodError is an error that closes the connection, with the method that caused it.
type methodError struct {
	id  wire.MethodID
	err error
}

func (e *methodError) Error() string { return e.id.String() + ": " + e.err.Error() }
func (e *methodError) Unwrap() error { return e.err }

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

// replyOf is like amqpconn.Classify. As in RabbitMQ, the text begins with the name of the code.
func replyOf(err error) (code uint16, text string) {
	code, text = amqpconn.Classify(err)
	if errors.Is(err, memory.ErrExhausted) {
		// RESOURCE_ERROR would close the connection, and with it the consumers that can free memory.
		code = wire.PreconditionFailed
	}
	if name := wire.ReplyName(code); code != 0 && !strings.HasPrefix(text, name) {
		text = name + " - " + text
	}
	return code, text
}
