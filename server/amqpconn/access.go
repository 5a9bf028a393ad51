package amqpconn

import (
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// This file translates requests into the permissions that package auth checks. RabbitMQ's permissions correspond to
// these operations:
//
//	configure   Create to declare, Delete to delete
//	write       Write: to publish, to bind a queue, to name a destination for dead-lettering or forwarding
//	read        Read: to consume, get and purge, and on the source exchange of a binding
//	            Describe: to declare passively

// Allowed refuses a request that needs a permission which the client does not have. Its name is for the log.
func (c *Conn) Allowed(request string, rights ...auth.Right) error {
	if !c.s.o.Guard.Checks(c.Identity) {
		return nil
	}
	if missing, ok := c.s.o.Guard.Authorize(c.Identity, request, rights...); !ok {
		return c.refused(missing)
	}
	return nil
}

// refused returns RabbitMQ's error for a missing permission.
func (c *Conn) refused(r auth.Right) error {
	what := "queue"
	if r.IsExchange() {
		what = "exchange"
	}
	user := userOf(c.Identity)
	return wire.Errorf(wire.AccessRefused,
		"access to %s '%s' in vhost '%s' refused for user '%s'", what, r.Name, c.VHost, user)
}

// AllowedMessage checks the permission to publish a message.
func (c *Conn) AllowedMessage(request string, p *auth.Publisher, m *message.Message) error {
	g := c.s.o.Guard
	if missing, ok := p.Check(g, c.Identity, request, c.VHost, m); !ok {
		return c.refused(missing)
	}
	// On a listener without authentication the login name proves nothing, so a client must not claim a real user's name
	// as its user_id.
	if c.Identity.Principal == auth.Anonymous && g.Checks(c.Identity) {
		properties, _ := wire.ScanProperties(m.Properties) // malformed properties are refused later
		if user := properties[wire.UserID]; string(user) == c.User && user != nil && !g.MayClaim(c.Identity, c.User) {
			return wire.Errorf(wire.PreconditionFailed,
				"user_id property set to '%s' but authenticated user was 'ANONYMOUS'", c.User)
		}
	}
	return nil
}

// AllowedAnnotation checks the permission to annotate the messages of a queue.
func (c *Conn) AllowedAnnotation(queue string) error {
	if c.s.o.Guard.MayAnnotate(c.Identity, c.VHost, queue) {
		return nil
	}
	return wire.Errorf(wire.AccessRefused,
		"user '%s' may not annotate messages of queue '%s', because they can be dead-lettered to a denied queue",
		c.User, queue)
}

// permissionsInterval is how often the server looks for changed ACLs or settings, which may revoke a consumer's
// permission.
const permissionsInterval = 500 * time.Millisecond

// watchPermissions cancels the consumers of clients that have lost the permission to read their queues.
func (s *Server) watchPermissions() {
	tick := time.NewTicker(permissionsInterval)
	defer tick.Stop()
	// The first tick always checks, because this goroutine may start after the first consumer and after a change.
	for checked := (auth.Rules{}); ; {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		now := s.o.Guard.Rules()
		if now == checked {
			continue
		}
		checked = now
		s.eachOpen(func(c *Conn) { c.front.RecheckPermissions() })
	}
}
