package zeromq

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// access is who a peer is, and what was last checked. After the handshake, only conn.check changes it.
type access struct {
	identity auth.Identity
	session  *auth.PasswordSession // nil without a login
	verified time.Time             // when the session was last known to be valid
	rules    auth.Rules
}

// requestName stands for all operations in the log of denials.
const requestName = "ZeroMQ"

func (c *conn) user() string { return strings.TrimPrefix(c.identity.Principal, "User:") }

func (c *conn) login(hello zmtp.Command) error {
	user, password, err := hello.Credentials()
	if err != nil {
		return err
	}
	c.session, err = c.s.Guard.PasswordSession(c.ctx, c.peer, user, password)
	if errors.Is(err, auth.ErrLogin) {
		_ = c.send(zmtp.NewLoginFailure().Append(nil))
	}
	if err != nil {
		return err
	}
	c.identity, c.verified = c.session.Identity, time.Now()
	forget := c.s.Guard.EndWithUser(user, func() { c.end(fmt.Errorf("user %q was deleted", user)) })
	context.AfterFunc(c.ctx, forget)
	return nil
}

// recheckAccess returns an error if the peer may not use its destination, or no longer may.
func (c *conn) recheckAccess() error {
	g := c.s.Guard
	if c.session != nil {
		if period := g.MaxReauth(c.link.Listener); period > 0 && time.Since(c.verified) > period {
			c.verified = time.Now()
			if !c.session.Valid() {
				return fmt.Errorf("the session has expired, and the password of user %q has changed", c.user())
			}
		}
	}
	rules := g.Rules()
	if rules == c.rules || !g.Checks(c.identity) {
		return nil
	}
	c.rules = rules
	if !c.socketType.reads {
		return c.mayPublish(new(auth.Publisher), &message.Message{RoutingKey: c.e.queue.Name})
	}
	read := auth.OnQueue(kmsg.ACLOperationRead, c.e.queue.VHost, c.e.queue.Name)
	return c.denial(g.Authorize(c.identity, requestName, read))
}

func (c *conn) mayPublish(p *auth.Publisher, m *message.Message) error {
	if !c.s.Guard.Checks(c.identity) {
		return nil
	}
	return c.denial(p.Check(c.s.Guard, c.identity, requestName, c.e.queue.VHost, m))
}

func (c *conn) denial(missing auth.Right, allowed bool) error {
	if allowed {
		return nil
	}
	return fmt.Errorf("user %q lacks the permission %s (see balsa acl explain)", c.user(), missing.Describe())
}
