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
	if c.socketType.partner == "SUB" { // JeroMQ understands a subscription only as a message.
		return c.sendReady(zmtp.AppendFrame(nil, []byte{subscribeByte}, false))
	}
	return c.sendReady(nil)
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
	if err := c.session.Connect(c.ctx, t.VHost()); err != nil {
		return err
	}
	r, err := c.socketType.open(c, t)
	if err == nil {
		c.role = r
	}
	return err
}
