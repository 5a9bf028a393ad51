package queue

import (
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue/message"
)

// CheckPublished checks the properties of a message that a client publishes, over AMQP or over HTTP. user is the name
// with which the client has logged in, and hasMailbox says that the client consumes direct replies. It does not allocate.
func CheckPublished(p *wire.Scanned, user string, hasMailbox bool) error {
	if claimed := p[wire.UserID]; claimed != nil && string(claimed) != user {
		return wire.Errorf(wire.PreconditionFailed, "user_id property set to '%s' but authenticated user was '%s'", claimed, user)
	}
	if e := p[wire.Expiration]; e != nil && !message.ValidExpiration(e) {
		return wire.Errorf(wire.PreconditionFailed, "invalid expiration '%s': it must be a number of milliseconds, up to ten years", e)
	}
	if !hasMailbox && string(p[wire.ReplyTo]) == ReplyTo {
		return wire.Errorf(wire.PreconditionFailed, "fast reply consumer does not exist")
	}
	return nil
}
