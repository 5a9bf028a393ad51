package queue

import "github.com/balsa-broker/balsa/amqp/wire"

// CheckPublished checks the properties of a message that a client publishes, over AMQP or over HTTP. user is the name
// with which the client has logged in, and hasMailbox says that the client consumes direct replies. It does not allocate.
func CheckPublished(p *wire.Scanned, user string, hasMailbox bool) error {
	if claimed := p[wire.UserID]; claimed != nil && string(claimed) != user {
		return wire.Errorf(wire.PreconditionFailed, "user_id property set to '%s' but authenticated user was '%s'", claimed, user)
	}
	if e := p[wire.Expiration]; e != nil && !isNumber(e) {
		return wire.Errorf(wire.PreconditionFailed, "invalid expiration '%s'", e)
	}
	if !hasMailbox && string(p[wire.ReplyTo]) == ReplyTo {
		return wire.Errorf(wire.PreconditionFailed, "fast reply consumer does not exist")
	}
	return nil
}

// isNumber tells whether b is a number of milliseconds: digits, and no more than 32 bits, as in RabbitMQ.
func isNumber(b []byte) bool {
	n := 0
	for _, d := range b {
		if d < '0' || d > '9' || n > 1<<32 {
			return false
		}
		n = 10*n + int(d-'0')
	}
	return len(b) > 0 && n < 1<<32
}
