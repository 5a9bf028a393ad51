package amqp10

import (
	"cmp"
	"errors"

	amqp091 "github.com/balsa-broker/balsa/protocol/amqp"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// conditions maps the reply codes of package amqpconn to error conditions.
var conditions = map[uint16]wire.Symbol{
	amqp091.ConnectionForced:   wire.ConnectionForced,
	amqp091.AccessRefused:      wire.UnauthorizedAccess,
	amqp091.NotFound:           wire.NotFound,
	amqp091.ResourceLocked:     wire.ResourceLocked,
	amqp091.PreconditionFailed: wire.PreconditionFailed,
	amqp091.FrameError:         wire.FramingError,
	amqp091.SyntaxError:        wire.DecodeError,
	amqp091.ResourceError:      wire.ResourceLimitExceeded,
	amqp091.NotAllowed:         wire.NotAllowed,
	amqp091.NotImplemented:     wire.NotImplemented,
	amqp091.InternalError:      wire.InternalError,
}

// codeOf returns the reply code under which metrics count an error.
func codeOf(e *wire.Error) uint16 {
	for code, condition := range conditions {
		if condition == e.Condition {
			return code
		}
	}
	return amqp091.PreconditionFailed
}

// errorOverhead bounds the size of a frame with an error, apart from the description.
const errorOverhead = 128

// errorOf converts an error for the client. It returns nil for nil, if the client has closed the connection, and if the
// socket has failed.
func (c *conn) errorOf(err error) *wire.Error {
	if err == nil {
		return nil
	}
	code, text := amqpconn.Classify(err)
	condition := cmp.Or(conditions[code], wire.InternalError)
	own, isOwn := errors.AsType[*wire.Error](err)
	switch {
	case isOwn:
		condition = own.Condition
	case gateway.IsStorageFull(err):
		condition = wire.ResourceLimitExceeded
	case errors.Is(err, rpc.ErrDeleted):
		condition = wire.ResourceDeleted
	case code == amqp091.ConnectionForced:
		text = "Connection forced: " + text // RabbitMQ's clients look for these words
	case code == 0:
		return nil
	}
	limit := max(c.FrameMax, wire.MinFrameSize) - errorOverhead
	return &wire.Error{Condition: condition, Description: text[:min(len(text), limit)]}
}

// report logs and counts an error that ends a session or a link, and converts it for the client.
func (c *conn) report(what string, err error) *wire.Error {
	if err == nil {
		return nil
	}
	e := c.failure(err)
	c.Metrics.Errors.WithLabelValues(amqp091.ReplyName(codeOf(e))).Inc()
	c.Log.Info("closing a part of an AMQP connection", "part", what, "condition", e.Condition, "reason", err)
	return e
}

// failure is like errorOf for an error that does not come from the client's socket. It never returns nil.
func (c *conn) failure(err error) *wire.Error {
	return cmp.Or(c.errorOf(err), wire.Errorf(wire.InternalError, "%.100v", err))
}
