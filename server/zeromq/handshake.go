package zeromq

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/balsa-broker/balsa/protocol/zmtp"
)

const handshakeTime = 10 * time.Second

var errSlowHandshake = errors.New("the handshake took longer than " + handshakeTime.String() +
	": the peer is silent, or the destination has no leader")

var errOtherBroker = errors.New("the peer waits for the broker's socket type, as a port of a Balsa broker does; " +
	"brokers cannot connect to each other, so use a mirror or a ZeroMQ proxy")

// slowHandshake returns why the handshake has not ended.
func (c *conn) slowHandshake() error {
	if c.received.Load() == int64(len(zmtp.Opening)) { // A socket would have answered the opening with more.
		return errOtherBroker
	}
	return errSlowHandshake
}

// handshake lets the peer speak first, and answers with the same mechanism and the matching socket type.
//
// Everything that can refuse the peer precedes READY. A refused socket therefore keeps its messages and reconnects.
func (c *conn) handshake() (err error) {
	defer time.AfterFunc(handshakeTime, func() { c.end(c.slowHandshake()) }).Stop()
	if err := c.send([]byte(zmtp.Opening)); err != nil {
		return err
	}
	c.greeting, err = c.reader.ReadGreeting()
	if isDisconnect(err) && c.e.Dials() && time.Since(c.started) > handshakeTime/2 {
		return c.slowHandshake() // The other side's time limit has ended first.
	}
	if err != nil {
		return err
	}
	metadata, err := c.authenticate()
	if err != nil {
		return err
	}
	if c.session == nil {
		c.openSession(nil)
	}
	if err := c.link.EndLogin(); err != nil {
		return err
	}
	if c.socketName, err = metadata.SocketType(); err != nil {
		return err
	}
	if err := c.openRole(); err != nil {
		return fmt.Errorf("%.20q socket: %w", c.socketName, err)
	}
	if err := c.awaitDrainedSenders(); err != nil {
		return err
	}
	if c.draining.Load() {
		return net.ErrClosed
	}
	answer := zmtp.NewReady(c.socketType.partner).Append(nil)
	if c.socketType.partner == "SUB" { // JeroMQ understands a subscription only as a message.
		answer = zmtp.AppendFrame(answer, []byte{subscribeByte}, false)
	}
	return c.send(answer)
}

// authenticate runs the peer's mechanism, and returns the command that has its socket type.
func (c *conn) authenticate() (metadata zmtp.Command, err error) {
	c.identity = c.link.Identity
	if c.options.user != "" {
		c.identity.Principal = "User:" + c.options.user
	}
	secured, plain := c.s.Node.Config().Secured(), c.greeting.Mechanism == zmtp.Plain
	switch {
	case !plain && c.greeting.Mechanism != zmtp.Null:
		return metadata, fmt.Errorf("the security mechanism %q is not supported", c.greeting.Mechanism)
	case plain && c.e.Dials():
		return metadata, errors.New("the peer uses PLAIN, but the broker has no password with which to log in")
	case !plain && secured && c.options.user == "":
		return metadata, errors.New("the peer must log in with PLAIN, because the endpoint names no user (--as)")
	}
	own := zmtp.Greeting{Minor: 1, Mechanism: c.greeting.Mechanism, Server: plain}
	if err := c.send(own.AppendRest(nil)); err != nil {
		return metadata, err
	}
	if !plain {
		return c.reader.ReadCommand(zmtp.Ready)
	}
	hello, err := c.reader.ReadCommand(zmtp.Hello)
	if err == nil && secured { // Without security, any password is accepted, as for AMQP.
		err = c.login(hello)
	}
	if err == nil {
		err = c.send(zmtp.Command{Name: zmtp.Welcome}.Append(nil))
	}
	if err != nil {
		return metadata, err
	}
	return c.reader.ReadCommand(zmtp.Initiate)
}

func (c *conn) openRole() error {
	c.socketType = socketTypes[c.socketName]
	if c.socketType.open == nil {
		return errors.New("this type is not supported")
	}
	t, err := c.e.topic()
	if err != nil {
		return err
	}
	if err := c.admit(); err != nil {
		return err
	}
	r, err := c.socketType.open(c, t)
	if err == nil {
		c.role = r
	}
	return err
}
