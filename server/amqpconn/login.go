package amqpconn

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

// SASL mechanisms.
const (
	Plain     = "PLAIN"
	External  = "EXTERNAL"  // identifies a client by its certificate
	Anonymous = "ANONYMOUS" // for listeners that require no authentication

	amqPlain = "AMQPLAIN"
	// anonymousUser is the name of a client without credentials, as in RabbitMQ.
	anonymousUser = "guest"
)

// parsers has a function for each password mechanism that parses the client's response.
var parsers = map[string]func(response []byte) (user, password string, ok bool){
	Plain: func(b []byte) (string, string, bool) { // identity NUL user NUL password; RabbitMQ ignores the identity
		parts := bytes.Split(b, []byte{0})
		if len(parts) != 3 {
			return "", "", false
		}
		return string(parts[1]), string(parts[2]), true
	},
	amqPlain: func(b []byte) (string, string, bool) { // a field table without its length prefix
		t, _, err := wire.ReadTable(append([]byte{byte(len(b) >> 24), byte(len(b) >> 16), byte(len(b) >> 8), byte(len(b))}, b...))
		user, ok := t["LOGIN"].(string)
		password, _ := t["PASSWORD"].(string)
		return user, password, ok && err == nil
	},
}

// Mechanisms returns the mechanisms offered to this client. A SASL listener without TLS accepts clear-text passwords
// only if it has PLAIN enabled. The clients of a listener that the cluster has closed were already sending them.
func (c *Conn) Mechanisms() (list []string) {
	sasl, imposed := c.Net.Login == config.Required, c.s.guard.Door(c.Net.Listener).Imposed
	if c.Net.Encrypted || !sasl || imposed || slices.Contains(c.s.guard.Mechanisms(c.Net.Listener), Plain) {
		list = append(list, amqPlain, Plain)
	}
	if c.identity.Principal != "" && !c.identity.IsAnonymous() {
		list = append(list, External)
	}
	if !sasl {
		list = append(list, Anonymous)
	}
	return list
}

// Login authenticates the client. A listener that requires no login accepts any user name and password. The error is
// auth.ErrLogin for wrong credentials.
func (c *Conn) Login(mechanism string, response []byte) error {
	switch {
	case !slices.Contains(c.Mechanisms(), mechanism):
		return wire.Errorf(wire.CommandInvalid, "unknown authentication mechanism '%.255s'", mechanism)
	case mechanism == Anonymous:
		c.openSession("", nil)
		return nil
	case mechanism == External:
		c.openSession("", nil)
		return c.Net.EndLogin()
	}

	user, secret, ok := parsers[mechanism](response)
	if !ok {
		return wire.Errorf(wire.AccessRefused, "the response for the authentication mechanism %s is malformed", mechanism)
	}

	kind, offered := c.kindOf(secret), c.Net.Login == config.Offered
	if c.Net.Login == config.Never || (offered && kind == passwordSecret && !c.s.guard.HasUser(user)) {
		c.openSession(user, nil)
		return nil
	}

	id, err := c.checkSecret(user, secret)
	if suspension, ok := errors.AsType[*auth.SuspensionError](err); ok {
		return suspension
	}
	if errors.Is(err, auth.ErrLogin) && offered { // Any password has worked here so far.
		c.openSession(user, nil)
		return nil
	}
	if errors.Is(err, auth.ErrLogin) {
		return err
	}
	if err != nil || c.Net.EndLogin() != nil { // the client has left or was too slow, or a token cannot be checked now
		return io.ErrUnexpectedEOF
	}
	c.identity = id
	c.secretKind = kind
	c.Net.LoggedIn()
	c.openSession(user, func(reason error) { c.evict(Forced(reason.Error())) })
	return nil
}

// openSession ends the authentication. The login name applies only to a client that has no verified name.
func (c *Conn) openSession(login string, revoked func(error)) {
	login = cmp.Or(login, anonymousUser)
	var storeIn string
	if c.Net.Listener == listener.Link { // It copies messages, so the rules for user_id are those of a mirroring tool.
		login = ""
		storeIn, _ = c.Properties[wire.StoreIn].(string)
	}
	c.Session = c.s.o.Gateway.Open(gateway.Client{
		StoreIn:  storeIn,
		FrontEnd: c.front.Name(), Identity: c.identity, Login: login, Revoked: revoked,
		Connection: c.name(), Owner: c.Owner, Input: c.Net.Memory, Probe: c.probe,
	})
}

func (c *Conn) user() string { return c.Session.User() }

// secretKind says what a client has sent as its password.
type secretKind int8

const (
	noSecret secretKind = iota // nothing that was checked
	passwordSecret
	tokenSecret // RabbitMQ's clients send an OAuth token in place of the password
)

func (c *Conn) kindOf(secret string) secretKind {
	looksLikeToken := strings.HasPrefix(secret, "eyJ") && strings.Count(secret, ".") == 2
	if looksLikeToken && slices.Contains(c.s.guard.Mechanisms(c.Net.Listener), "OAUTHBEARER") {
		return tokenSecret
	}
	return passwordSecret
}

// checkSecret authenticates a password or a token. A token names its user itself.
func (c *Conn) checkSecret(user, secret string) (id auth.Identity, err error) {
	if c.kindOf(secret) == tokenSecret {
		id, _, err = c.s.guard.Token(auth.WithIdentity(c.Ctx, c.identity), c.Net.Listener, secret)
	} else {
		id, err = c.s.guard.PasswordOn(c.Ctx, c.Net.Listener, c.Net.RemoteAddr().String(), user, secret)
	}
	if err != nil {
		return id, err
	}
	return id, c.s.guard.AdmitOn(c.Ctx, c.Net.Listener, id)
}

var errSecret = wire.Errorf(wire.NotAllowed, "New secret was refused. For details see the broker logfile.")

// UpdateSecret replaces the password or token that keeps the connection open. It must be of the same kind and
// user. If the client has logged in without one, the secret is ignored.
func (c *Conn) UpdateSecret(secret string) error {
	if c.secretKind == noSecret {
		return nil
	}
	if c.kindOf(secret) != c.secretKind {
		return errSecret
	}
	id, err := c.checkSecret(c.user(), secret)
	if err != nil || id.Principal != c.identity.Principal {
		return errSecret
	}
	c.s.guard.Renew(c.identity, id)
	return nil
}
