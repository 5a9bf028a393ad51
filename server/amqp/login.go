package amqp

import (
	"errors"
	"io"
	"strings"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth"
)

// login authenticates the client. As in RabbitMQ, wrong credentials just close the socket unless the client has the
// capability authentication_failure_close.
func (c *conn) login() error {
	m, err := c.askForLogin(c.Mechanisms())
	if err != nil {
		return err
	}
	c.Properties = m.ClientProperties
	c.capabilities, _ = m.ClientProperties["capabilities"].(wire.Table)
	err = c.Login(m.Mechanism, m.Response)
	if _, invalid := errors.AsType[*wire.Error](err); invalid {
		return &methodError{idConnectionStartOk, err}
	}
	if !errors.Is(err, auth.ErrLogin) {
		return err
	}
	if told, _ := c.capabilities["authentication_failure_close"].(bool); !told {
		return io.ErrUnexpectedEOF
	}
	if suspension, ok := errors.AsType[*auth.SuspensionError](err); ok {
		return wire.Errorf(wire.AccessRefused, "Login was refused: %v", suspension)
	}
	return wire.Errorf(wire.AccessRefused,
		"Login was refused using authentication mechanism %s. For details see the broker logfile.", m.Mechanism)
}

func (c *conn) askForLogin(mechanisms []string) (*wire.ConnectionStartOk, error) {
	properties := c.ServerProperties(wire.RabbitMQVersion)
	properties["capabilities"] = wire.Table{
		"publisher_confirms": true, "exchange_exchange_bindings": true, "basic.nack": true, "consumer_cancel_notify": true,
		"connection.blocked": true, "authentication_failure_close": true, "per_consumer_qos": true,
		"consumer_priorities": true, "direct_reply_to": true,
	}
	c.send(0, &wire.ConnectionStart{
		VersionMajor: 0, VersionMinor: 9, ServerProperties: properties, Mechanisms: []byte(strings.Join(mechanisms, " ")), Locales: []byte("en_US"),
	})
	return expect[wire.ConnectionStartOk](c)
}

// updateSecret handles connection.update-secret, with which a client keeps its connection after a password change.
func (c *conn) updateSecret(m *wire.ConnectionUpdateSecret) error {
	if err := c.UpdateSecret(string(m.NewSecret)); err != nil {
		return err
	}
	c.send(0, &wire.ConnectionUpdateSecretOk{})
	return nil
}
