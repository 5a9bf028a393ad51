package zeromq

import (
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/hostaddr"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/auth"
)

// This file runs the security mechanisms. In a cluster that requires no login, every password and key is accepted, as
// for AMQP, and a peer whose credential is not valid is anonymous.

var (
	errNeedsLogin = errors.New("the peer must log in with CURVE or PLAIN, because the endpoint names no user (--as)")
	errCleartext  = errors.New("PLAIN would send the password over the network in clear text; use CURVE, or allow it " +
		"with `balsa zeromq bind --cleartext`")
)

// authenticate runs the peer's mechanism, and returns the command that has its socket type.
func (c *conn) authenticate() (metadata zmtp.Command, err error) {
	c.identity = c.link.Identity
	if c.options.user != "" {
		c.identity.Principal = c.e.principalOf(c.options.user)
	}
	img, settings := c.s.Node.Image(), c.s.Node.Config()
	required := requiresLogin(img, settings)
	confidential := hostaddr.IsLoopback(c.link.LocalAddr().String()) ||
		allowsCleartext(img, settings, c.options.cleartext)

	// A client sends its password when it has the rest of the broker's greeting, so refuse it before that.
	mechanism := c.greeting.Mechanism
	switch {
	case mechanism != zmtp.Null && mechanism != zmtp.Plain && mechanism != zmtp.Curve:
		return metadata, fmt.Errorf("the security mechanism %q is not supported", mechanism)
	case mechanism == zmtp.Null && required && c.options.user == "":
		return metadata, errNeedsLogin
	case mechanism == zmtp.Plain && c.e.Dials():
		return metadata, errors.New("the peer uses PLAIN, but the broker has no password with which to log in")
	case mechanism == zmtp.Plain && required && !confidential:
		return metadata, errCleartext
	}
	own := zmtp.Greeting{Minor: 1, Mechanism: mechanism, Server: mechanism != zmtp.Null}
	if err := c.send(own.AppendRest(nil)); err != nil {
		return metadata, err
	}

	switch mechanism {
	case zmtp.Plain:
		offered := confidential && img.Security().Logins == meta.LoginsOffered
		return c.runPlain(required, offered)
	case zmtp.Curve:
		return c.runCurve(img, required)
	}
	return c.reader.ReadCommand(zmtp.Ready)
}

func (c *conn) runPlain(required, offered bool) (metadata zmtp.Command, err error) {
	hello, err := c.reader.ReadCommand(zmtp.Hello)
	if err != nil {
		return metadata, err
	}
	if required || offered {
		if err := c.passwordLogin(hello); err != nil && required {
			return metadata, c.refuseLogin(err)
		}
	}

	if err := c.send(zmtp.Command{Name: zmtp.Welcome}.Append(nil)); err != nil {
		return metadata, err
	}
	return c.reader.ReadCommand(zmtp.Initiate)
}

func (c *conn) runCurve(img *meta.Image, required bool) (metadata zmtp.Command, err error) {
	secret, exists := img.CurveSecret()
	if !exists {
		return metadata, zmtp.ErrServerKey
	}
	c.curve = zmtp.NewCurveServer(secret)

	hello, err := c.reader.ReadCommand(zmtp.Hello)
	if err != nil {
		return metadata, err
	}
	welcome, err := c.curve.Welcome(hello)
	if err != nil {
		return metadata, err
	}
	if err := c.send(welcome.Append(nil)); err != nil {
		return metadata, err
	}

	initiate, err := c.reader.ReadCommand(zmtp.Initiate)
	if err != nil {
		return metadata, err
	}
	key, metadata, err := c.curve.Initiate(initiate)
	if err != nil {
		return metadata, err
	}

	// A peer that would be admitted without a key may use any key, only for the encryption.
	owners := c.s.keys.ownersOf(c.s.Node.Image(), key.Text())
	if len(owners) == 0 && (!required || c.options.user != "") {
		return metadata, nil
	}
	return metadata, c.refuseLogin(c.keyLogin(key.Text(), owners))
}

// refuseLogin tells the peer if an error is a wrong credential, and returns the error, which may be nil.
func (c *conn) refuseLogin(err error) error {
	if errors.Is(err, auth.ErrLogin) {
		_ = c.send(zmtp.NewLoginFailure().Append(nil))
	}
	return err
}

// sendReady ends the handshake, and then sends the given frames.
func (c *conn) sendReady(frames []byte) error {
	ready := zmtp.NewReady(c.socketType.partner)
	if c.curve == nil {
		return c.send(append(ready.Append(nil), frames...))
	}

	ready, cipher := c.curve.Ready(ready)
	c.curve = nil
	if err := c.send(cipher.Seal(ready.Append(nil), frames)); err != nil {
		return err
	}
	c.cipher = cipher
	c.reader.Decrypt(cipher)
	return nil
}
