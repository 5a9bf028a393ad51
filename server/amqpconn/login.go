package amqpconn

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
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

// credentials is what keeps a login valid. The connection's lock guards it.
type credentials struct {
	session *auth.PasswordSession // set if a password must be checked again periodically
	expires time.Time             // set if the client has logged in with a token
	reauth  *time.Timer
}

// Mechanisms returns the mechanisms offered to this client. A SASL listener without TLS accepts clear-text passwords
// only if it has PLAIN enabled. The clients of a listener that the cluster has closed were already sending them.
func (c *Conn) Mechanisms() (list []string) {
	sasl, imposed := c.Net.Login == config.Required, c.s.guard.Door(c.Net.Listener).Imposed
	if c.Net.Encrypted || !sasl || imposed || slices.Contains(c.s.guard.Mechanisms(c.Net.Listener), Plain) {
		list = append(list, amqPlain, Plain)
	}
	if p := c.identity.Principal; p != "" && p != auth.Anonymous {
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

	var err error
	switch offered := c.Net.Login == config.Offered; {
	case c.Net.Login == config.Never, offered && !c.isToken(secret) && !c.s.guard.HasUser(user):
		c.openSession(user, nil)
		return nil
	case c.isToken(secret):
		err = c.loginWithToken(secret)
	default:
		err = c.loginWithPassword(user, secret)
	}
	if errors.Is(err, auth.ErrLogin) && c.Net.Login == config.Offered { // Any password has worked here so far.
		c.openSession(user, nil)
		return nil
	}
	if errors.Is(err, auth.ErrLogin) {
		return err
	}
	if err != nil || c.Net.EndLogin() != nil { // the client has disconnected, or was too slow
		return io.ErrUnexpectedEOF
	}
	c.Net.LoggedIn()
	return nil
}

// openSession ends the authentication. The login name applies only to a client that has no verified name.
func (c *Conn) openSession(login string, userDeleted func()) {
	c.Session = c.s.o.Gateway.Open(gateway.Client{
		FrontEnd: c.front.Name(), Identity: c.identity, Login: cmp.Or(login, anonymousUser), UserDeleted: userDeleted,
		Connection: c.name(), Owner: c.Owner, Input: c.Net.Memory, Probe: c.probe,
	})
}

func (c *Conn) user() string { return c.Session.User() }

// isToken reports whether a password is to be checked as an OAuth token, which is how RabbitMQ's clients send one.
func (c *Conn) isToken(secret string) bool {
	return strings.HasPrefix(secret, "eyJ") && strings.Count(secret, ".") == 2 &&
		slices.Contains(c.s.guard.Mechanisms(c.Net.Listener), "OAUTHBEARER")
}

// loginWithPassword also enforces connections.max.reauth.ms. An AMQP client cannot reauthenticate, so after each period
// the broker checks that the password is still valid.
func (c *Conn) loginWithPassword(user, password string) error {
	g := c.s.guard
	session, err := g.PasswordSession(c.Ctx, c.Net.RemoteAddr().String(), user, password)
	if err != nil {
		return err
	}
	c.identity = session.Identity
	c.openSession(user, func() { c.evict(Forced("user '" + user + "' was deleted")) })
	if period := g.MaxReauth(c.Net.Listener); period > 0 {
		c.session = session
		c.watchLogin("the session has expired, and the password of user '"+user+"' has changed", func() time.Duration {
			if c.session.Valid() {
				return period
			}
			return 0
		})
	}
	return nil
}

func (c *Conn) loginWithToken(token string) error {
	id, expires, err := c.checkToken(token)
	if err != nil {
		return err
	}
	c.identity = id
	c.expires = expires
	c.openSession("", nil)
	c.watchLogin("credential expired", func() time.Duration { return time.Until(c.expires) })
	return nil
}

func (c *Conn) checkToken(token string) (auth.Identity, time.Time, error) {
	return c.s.guard.Token(auth.WithIdentity(c.Ctx, c.identity), c.Net.Listener, token)
}

// watchLogin closes the connection when its login ends. It calls validFor with the lock.
func (c *Conn) watchLogin(reason string, validFor func() time.Duration) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.reauth = time.AfterFunc(validFor(), func() {
		c.Mu.Lock()
		defer c.Mu.Unlock()
		if rest := validFor(); rest <= 0 {
			go c.evict(Forced(reason))
		} else if !c.Ended {
			c.reauth.Reset(rest)
		}
	})
}

var errSecret = wire.Errorf(wire.NotAllowed, "New secret was refused. For details see the broker logfile.")

// UpdateSecret replaces the password or token that keeps the connection open. It must belong to the same user. If the
// login is never checked again, the secret is ignored.
func (c *Conn) UpdateSecret(secret string) (err error) {
	c.Mu.Lock()
	next, id := c.credentials, c.identity
	c.Mu.Unlock()
	if next.session != nil {
		next.session, err = c.s.guard.PasswordSession(c.Ctx, c.Net.RemoteAddr().String(), c.user(), secret)
	} else if !next.expires.IsZero() {
		id, next.expires, err = c.checkToken(secret)
	}
	if err != nil || id.Principal != c.identity.Principal {
		return errSecret
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.credentials = next
	if !next.expires.IsZero() && !c.Ended {
		c.reauth.Reset(time.Until(next.expires))
	}
	return nil
}
