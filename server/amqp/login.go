package amqp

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

// external is the mechanism that identifies a client by its certificate.
const external = "EXTERNAL"

// anonymous is the mechanism without credentials, for listeners that require no authentication. As in RabbitMQ, such a
// client gets the user name anonymousUser.
const anonymous, anonymousUser = "ANONYMOUS", "guest"

// parsers has a function for each password mechanism that parses the client's response.
var parsers = map[string]func(response []byte) (user, password string, ok bool){
	"PLAIN": func(b []byte) (string, string, bool) { // identity NUL user NUL password; RabbitMQ ignores the identity
		parts := bytes.Split(b, []byte{0})
		if len(parts) != 3 {
			return "", "", false
		}
		return string(parts[1]), string(parts[2]), true
	},
	"AMQPLAIN": func(b []byte) (string, string, bool) { // a field table without its length prefix
		t, _, err := wire.ReadTable(append([]byte{byte(len(b) >> 24), byte(len(b) >> 16), byte(len(b) >> 8), byte(len(b))}, b...))
		user, ok := t["LOGIN"].(string)
		password, _ := t["PASSWORD"].(string)
		return user, password, ok && err == nil
	},
}

// mechanisms returns the mechanisms offered to this client. A SASL listener without TLS accepts clear-text passwords
// only if it has PLAIN enabled.
func (c *conn) mechanisms() []string {
	var list []string
	if tls, sasl := c.s.o.Guard.Protocol(c.listener); tls || !sasl || slices.Contains(c.s.o.Guard.Mechanisms(c.listener), "PLAIN") {
		list = append(list, "AMQPLAIN", "PLAIN")
	}
	if p := c.identity.Principal; p != "" && p != auth.Anonymous {
		list = append(list, external)
	}
	if _, sasl := c.s.o.Guard.Protocol(c.listener); !sasl {
		list = append(list, anonymous)
	}
	return list
}

// login authenticates the client. A listener without SASL accepts any user name and password.
func (c *conn) login() error {
	offered := c.mechanisms()
	m, err := c.askForLogin(offered)
	if err != nil {
		return err
	}
	c.properties = m.ClientProperties
	c.capabilities, _ = m.ClientProperties["capabilities"].(wire.Table)
	switch {
	case !slices.Contains(offered, m.Mechanism):
		return &methodError{idConnectionStartOk, &wire.Error{Code: wire.CommandInvalid, Text: "unknown authentication mechanism '" + m.Mechanism + "'"}}
	case m.Mechanism == anonymous:
		c.user = anonymousUser
		return nil
	case m.Mechanism == external:
		c.user = strings.TrimPrefix(c.identity.Principal, "User:")
		return c.nc.EndLogin()
	}
	user, password, ok := parsers[m.Mechanism](m.Response)
	if !ok {
		return &methodError{idConnectionStartOk, &wire.Error{Code: wire.AccessRefused, Text: "the response for the authentication mechanism " + m.Mechanism + " is malformed"}}
	}
	c.user = user
	if _, sasl := c.s.o.Guard.Protocol(c.listener); !sasl {
		return nil
	}
	return c.checkPassword(m.Mechanism, user, password)
}

func (c *conn) askForLogin(mechanisms []string) (*wire.ConnectionStartOk, error) {
	// Clients infer the meaning of basic.qos and other methods from the product and version. Celery, for example,
	// raises its prefetch only if the product is RabbitMQ.
	properties := wire.Table{
		"product": "RabbitMQ", "version": wire.RabbitMQVersion, "platform": "Balsa " + c.s.o.Version, "information": "Balsa behaves as this version of RabbitMQ",
		"capabilities": wire.Table{
			"publisher_confirms": true, "exchange_exchange_bindings": true, "basic.nack": true, "consumer_cancel_notify": true,
			"connection.blocked": true, "authentication_failure_close": true, "per_consumer_qos": true,
			"consumer_priorities": true, "direct_reply_to": true,
		},
	}
	if c.s.o.ClusterName != nil {
		properties["cluster_name"] = c.s.o.ClusterName()
	}
	c.send(0, &wire.ConnectionStart{
		VersionMajor: 0, VersionMinor: 9, ServerProperties: properties, Mechanisms: []byte(strings.Join(mechanisms, " ")), Locales: []byte("en_US"),
	})
	return expect[wire.ConnectionStartOk](c)
}

// checkPassword authenticates a user of the cluster. As in RabbitMQ, a failure just closes the socket unless the client
// has the capability authentication_failure_close.
func (c *conn) checkPassword(mechanism, user, password string) error {
	session, err := c.s.o.Guard.PasswordSession(c.ctx, c.nc.RemoteAddr().String(), user, password)
	if errors.Is(err, auth.ErrLogin) {
		if told, _ := c.capabilities["authentication_failure_close"].(bool); !told {
			return io.ErrUnexpectedEOF
		}
		return &wire.Error{
			Code: wire.AccessRefused, Text: "Login was refused using authentication mechanism " + mechanism + ". For details see the broker logfile.",
		}
	}
	if err == nil {
		err = c.nc.EndLogin()
	}
	if err != nil { // the client has disconnected, or was too slow
		return io.ErrUnexpectedEOF
	}
	c.identity = session.Identity
	c.unwatchUser = c.s.o.Guard.EndWithUser(user, func() { c.evict(forced("user '" + user + "' was deleted")) })
	c.watchSession(session)
	return nil
}

// watchSession enforces connections.max.reauth.ms. An AMQP client cannot reauthenticate, so after each period the
// broker checks that the session's password is still valid.
func (c *conn) watchSession(session *auth.PasswordSession) {
	period := c.s.o.Guard.MaxReauth(c.listener)
	if period == 0 {
		return
	}
	c.session.Store(session)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reauth = time.AfterFunc(period, func() {
		if !c.session.Load().Valid() {
			c.evict(forced("the session has expired, and the password of user '" + c.user + "' has changed"))
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if !c.ended {
			c.reauth.Reset(period)
		}
	})
}

// updateSecret handles connection.update-secret, with which a client keeps its connection after a password change.
func (c *conn) updateSecret(m *wire.ConnectionUpdateSecret) error {
	if c.session.Load() != nil { // without a session, the password is never checked again
		session, err := c.s.o.Guard.PasswordSession(c.ctx, c.nc.RemoteAddr().String(), c.user, string(m.NewSecret))
		if err != nil {
			return notAllowed("New secret was refused. For details see the broker logfile.")
		}
		c.session.Store(session)
	}
	c.send(0, &wire.ConnectionUpdateSecretOk{})
	return nil
}
