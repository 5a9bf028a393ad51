package rocketmq

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
)

// The operations of Kafka's ACLs that most requests need.
const (
	opRead     = kmsg.ACLOperationRead
	opWrite    = kmsg.ACLOperationWrite
	opCreate   = kmsg.ACLOperationCreate
	opDescribe = kmsg.ACLOperationDescribe
)

// maxGroup limits the name of a group, as in RocketMQ's clients.
const maxGroup = 255

func checkGroup(name string) error {
	if name == "" || len(name) > maxGroup {
		return refuse(wire.SystemError, "the name of a group must have 1 to %d bytes", maxGroup)
	}
	return checkPlain("name of a group", name)
}

// authenticate sets r.identity. On a listener with SASL it checks the signature, which every request carries. A
// connection belongs to the user who signed its first request.
//
// A refusal ends the connection, so that a client cannot try many secrets on it. The exception is an unsigned request
// of a client that has authenticated before, which tries no secret.
func (r *request) authenticate() error {
	c := r.conn
	r.identity = c.identity
	r.session = c.session
	if c.link != nil { // Link.Authenticate has run.
		return nil
	}
	return r.authenticateAs(r.Text(wire.FieldAccessKey), r.SignedWith)
}

// authenticateAs is authenticate for a request that names a user, and has a signature.
func (r *request) authenticateAs(user string, signedWith func(secret []byte) bool) error {
	c := r.conn
	if c.nc.Login == config.Never {
		return nil
	}

	// Where a login is only offered, a client stays anonymous unless it signs as a user who has a secret.
	if !c.signed && !c.loggedIn && !c.s.guard.HasSigningSecret(user) {
		return nil
	}
	if user == "" && asksNameServer(r.Code) && c.s.settings.UnsignedRoutes {
		r.public, c.askedUnsigned = true, true // the limits on connections without a login still apply
		return nil
	}
	err := r.checkSignature(user, signedWith)
	if err != nil && (user != "" || c.awaitsLogin()) {
		c.stop() // the refusal is still written
	}
	return err
}

// asksNameServer reports whether a request only reads what RocketMQ's name server tells everyone.
func asksNameServer(code wire.Code) bool {
	return code == wire.GetRoute || code == wire.GetAllTopics || code == wire.GetClusterInfo
}

// awaitsLogin reports whether the client must authenticate and has not done so. Only the reader goroutine may call it.
func (c *conn) awaitsLogin() bool { return c.signed && !c.loggedIn }

func (r *request) checkSignature(user string, signedWith func(secret []byte) bool) error {
	c := r.conn
	id, err := c.s.guard.Signature(c.ctx, c.identity, user, signedWith)
	if err == nil {
		err = c.s.guard.AdmitOn(c.ctx, c.nc.Listener, id)
	}
	if suspension, ok := errors.AsType[*auth.SuspensionError](err); ok {
		return refuse(wire.NoPermission, "%v", suspension)
	}
	switch {
	case err != nil && user == "" && asksNameServer(r.Code):
		return refuse(wire.NoPermission, "this listener requires an AccessKey and a signature; "+
			"for clients that do not sign their requests to the name server, set %s", config.RocketMQUnsignedRoutes)
	case err != nil && user == "":
		return refuse(wire.NoPermission, "this listener requires an AccessKey and a signature")
	case err != nil:
		return refuse(wire.NoPermission, "the AccessKey or the signature is wrong")
	case c.loggedIn && id != c.identity:
		return refuse(wire.NoPermission, "the connection belongs to another AccessKey")
	case c.loggedIn:
		return nil
	}
	if err := c.nc.EndLogin(); err != nil {
		return err
	}

	c.session.Close()
	c.openSession(id, func(error) { c.kill() })
	c.loggedIn = true
	c.nc.LoggedIn()
	r.session = c.session
	r.identity = id
	return nil
}

// authorize refuses a request unless its client has all the permissions.
func (r *request) authorize(rights ...auth.Right) error {
	if r.public {
		return nil
	}
	return r.session.Authorize(r.handler.name, rights...)
}

// awaitLease waits until the broker's metadata is as current as a request needs. An error ends the connection.
func (r *request) awaitLease() error {
	c := r.conn
	if !namesPartition(r.Code) {
		return c.s.o.Gateway.AwaitLease(c.ctx)
	}

	// An isolated broker may have outdated secrets, so it admits only super users, as for Kafka's login. Others get no
	// response, and try another broker.
	if c.awaitsLogin() {
		err := c.s.o.Gateway.AwaitLease(c.ctx)
		if err == nil {
			return nil
		}
		if refused := r.authenticate(); refused != nil {
			return errors.Join(err, refused)
		}
	}
	return c.session.AwaitLease(c.ctx)
}

func namesPartition(code wire.Code) bool {
	switch code {
	case wire.SendMessage, wire.SendMessageV2, wire.SendBatchMessage, wire.PullMessage, wire.LitePullMessage:
		return true
	}
	return false
}
