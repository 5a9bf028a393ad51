package amqpconn

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth"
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
// only if it has PLAIN enabled.
func (c *Conn) Mechanisms() (list []string) {
	encrypted, sasl := c.s.o.Guard.Protocol(c.Net.Listener)
	if encrypted || !sasl || slices.Contains(c.s.o.Guard.Mechanisms(c.Net.Listener), Plain) {
		list = append(list, amqPlain, Plain)
	}
	if p := c.Identity.Principal; p != "" && p != auth.Anonymous {
		list = append(list, External)
	}
	if !sasl {
		list = append(list, Anonymous)
	}
	return list
}

// Login authenticates the client. A listener without SASL accepts any user name and password. The error is
// auth.ErrLogin for wrong credentials.
func (c *Conn) Login(mechanism string, response []byte) error {
	switch {
	case !slices.Contains(c.Mechanisms(), mechanism):
		return wire.Errorf(wire.CommandInvalid, "unknown authentication mechanism '%.255s'", mechanism)
	case mechanism == Anonymous:
		c.User = anonymousUser
		return nil
	case mechanism == External:
		c.User = userOf(c.Identity)
		return c.Net.EndLogin()
	}
	user, secret, ok := parsers[mechanism](response)
	if !ok {
		return wire.Errorf(wire.AccessRefused, "the response for the authentication mechanism %s is malformed", mechanism)
	}
	c.User = user
	if _, sasl := c.s.o.Guard.Protocol(c.Net.Listener); !sasl {
		return nil
	}
	check := c.loginWithPassword
	if c.isToken(secret) {
		check = c.loginWithToken
	}
	err := check(secret)
	if errors.Is(err, auth.ErrLogin) {
		return err
	}
	if err != nil || c.Net.EndLogin() != nil { // the client has disconnected, or was too slow
		return io.ErrUnexpectedEOF
	}
	return nil
}

func userOf(id auth.Identity) string { return strings.TrimPrefix(id.Principal, "User:") }

// isToken reports whether a password is to be checked as an OAuth token, which is how RabbitMQ's clients send one.
func (c *Conn) isToken(secret string) bool {
	return strings.HasPrefix(secret, "eyJ") && strings.Count(secret, ".") == 2 &&
		slices.Contains(c.s.o.Guard.Mechanisms(c.Net.Listener), "OAUTHBEARER")
}

// loginWithPassword also enforces connections.max.reauth.ms. An AMQP client cannot reauthenticate, so after each period
// the broker checks that the password is still valid.
func (c *Conn) loginWithPassword(password string) error {
	g := c.s.o.Guard
	session, err := g.PasswordSession(c.Ctx, c.Net.RemoteAddr().String(), c.User, password)
	if err != nil {
		return err
	}
	c.Identity = session.Identity
	c.unwatchUser = g.EndWithUser(c.User, func() { c.evict(Forced("user '" + c.User + "' was deleted")) })
	if period := g.MaxReauth(c.Net.Listener); period > 0 {
		c.session = session
		c.watchLogin("the session has expired, and the password of user '"+c.User+"' has changed", func() time.Duration {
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
	c.Identity, c.User, c.expires = id, userOf(id), expires
	c.watchLogin("credential expired", func() time.Duration { return time.Until(c.expires) })
	return nil
}

func (c *Conn) checkToken(token string) (auth.Identity, time.Time, error) {
	return c.s.o.Guard.Token(auth.WithIdentity(c.Ctx, c.Identity), c.Net.Listener, token)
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
	next, id := c.credentials, c.Identity
	c.Mu.Unlock()
	if next.session != nil {
		next.session, err = c.s.o.Guard.PasswordSession(c.Ctx, c.Net.RemoteAddr().String(), c.User, secret)
	} else if !next.expires.IsZero() {
		id, next.expires, err = c.checkToken(secret)
	}
	if err != nil || id.Principal != c.Identity.Principal {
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
