package zeromq

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// access is who a peer is. It does not change after the handshake.
type access struct {
	identity auth.Identity
	session  *gateway.Session
	loggedIn bool // the peer has presented a user's password or key
}

// requestName stands for all operations in the log of denials.
const requestName = "ZeroMQ"

func (c *conn) passwordLogin(hello zmtp.Command) error {
	user, password, err := hello.Credentials()
	if err != nil {
		return err
	}

	id, err := c.s.Gateway.Guard().Password(c.ctx, c.peer, user, password)
	if err != nil {
		return err
	}
	c.identity = id
	c.loggedIn = true
	c.openSession(c.end)
	return nil
}

// keyLogin authenticates a peer that has proved to own a public key.
func (c *conn) keyLogin(key string, owners []string) (err error) {
	if c.identity, err = c.s.Gateway.Guard().CurveKey(c.ctx, c.peer, key, owners); err != nil {
		return fmt.Errorf("the CURVE key %s: %w", key, err)
	}
	c.loggedIn = true
	c.openSession(c.end)
	return nil
}

// openSession opens the peer's session, which ends with the connection.
func (c *conn) openSession(revoked func(error)) {
	c.session = c.s.Gateway.Open(gateway.Client{
		FrontEnd: gateway.ZeroMQ, Identity: c.identity, Revoked: revoked,
		Connection: c.name(), Input: c.link.Memory, Draining: c.drainBegun,
	})
	c.writer = c.session.Writer(requestName)
	context.AfterFunc(c.ctx, c.session.Close)
}

// admit refuses a peer without the permission for its destination, before it learns anything about that.
func (c *conn) admit() error {
	if c.socketType.reads {
		return c.session.Authorize(requestName, auth.OnQueue(kmsg.ACLOperationRead, c.e.queue.VHost, c.e.queue.Name))
	}

	// A sender that loses its permission is disconnected even while it is idle. Its socket then keeps the next
	// messages, whereas it would never learn that they were refused.
	check := func() error {
		probe := &message.Message{RoutingKey: c.e.queue.Name}
		return c.session.BackgroundWriter(requestName).CheckSender(c.e.queue.VHost, probe)
	}
	if err := check(); err != nil {
		return err
	}
	context.AfterFunc(c.ctx, c.session.Watch(check, c.end).Stop)
	return nil
}
