//go:build integration

package rules

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/gateway"
)

const pollInterval = 50 * time.Millisecond

var errNoAnswer = errors.New("no answer")

// A cell is the test of one rule on one front end. It has its own users and destinations on a shared broker.
type cell struct {
	*testing.T
	*broker
	frontEnd gateway.FrontEnd

	outage   *outage // only in rows with faults
	prepared func()  // allows the outage to begin

	slowest time.Duration // the longest call of await
}

func (c *cell) must(err error) {
	c.Helper()
	testkit.Must(c, err)
}

// within returns the result of an operation, or errNoAnswer. The operation then continues until the end of the cell
// closes its connection, so it must not fail the test itself.
func within(limit time.Duration, operation func() error) error {
	result := make(chan error, 1)
	go func() { result <- operation() }()
	select {
	case err := <-result:
		return err
	case <-time.After(limit):
		return errNoAnswer
	}
}

// await runs an operation that the broker must answer, with either success or a refusal.
func (c *cell) await(what string, operation func() error) error {
	c.Helper()
	began := time.Now()
	err := within(testkit.Timeout, operation)
	if errors.Is(err, errNoAnswer) {
		c.Fatalf("%s: no answer, want success or a refusal", what)
	}
	c.slowest = max(c.slowest, time.Since(began))
	return err
}

// succeeds runs an operation that is allowed.
func (c *cell) succeeds(what string, operation func() error) {
	c.Helper()
	if err := c.await(what, operation); err != nil {
		c.Fatalf("%s: %v, want success", what, err)
	}
}

// refused runs an operation that is forbidden.
func (c *cell) refused(what string, operation func() error) {
	c.Helper()
	if err := c.await(what, operation); err == nil {
		c.Errorf("%s: success, want a refusal", what)
	} else {
		c.Logf("%s: refused as expected: %v", what, err)
	}
}

// patience is how long the cell watches for something that must not happen. It grows with the time that the allowed
// operations took. If it is too short, the cell can miss a fault, but cannot fail a correct broker.
func (c *cell) patience() time.Duration { return 2*time.Second + min(3*c.slowest, 8*time.Second) }

// sender returns a function that sends to a destination through the cell's front end. Its first call connects, because
// some front ends refuse the connection where others refuse the message.
func (c *cell) sender(user login, to *destination) sendFunc {
	c.Helper()
	c.must(c.expose(to))
	connect := sync.OnceValues(func() (sendFunc, error) { return drivers[c.frontEnd].sender(c, user, to) })
	return func(m message) error {
		send, err := connect()
		if err != nil {
			return err
		}
		return send(m)
	}
}

// of returns the operation that sends a message.
func (send sendFunc) of(m message) func() error {
	return func() error { return send(m) }
}

// reader subscribes through the cell's front end, which must succeed.
func (c *cell) reader(user login, from source) (receive receiveFunc) {
	c.Helper()
	c.must(c.expose(from.destination))
	c.succeeds("subscribing", func() (err error) {
		receive, err = drivers[c.frontEnd].reader(c, user, from)
		return err
	})
	return receive
}

// next receives and acknowledges a message.
func (receive receiveFunc) next() (delivery, error) {
	d, err := receive()
	if err == nil && d.accept != nil {
		_ = d.accept() // The message has reached the client in any case.
	}
	return d, err
}

// discard is next as an operation.
func (receive receiveFunc) discard() error {
	_, err := receive.next()
	return err
}

// firstRead returns the operation that subscribes and receives one message.
func (c *cell) firstRead(user login, from *destination) func() error {
	return func() error {
		receive, err := drivers[c.frontEnd].reader(c, user, source{destination: from})
		if err != nil {
			return err
		}
		return receive.discard()
	}
}

// expectDelivery receives the next message, which must have the given body.
func (c *cell) expectDelivery(receive receiveFunc, body string) (d delivery) {
	c.Helper()
	c.succeeds("receiving", func() (err error) {
		d, err = receive.next()
		return err
	})
	if d.body != body {
		c.Fatalf("received %.40q, want %.40q", d.body, body)
	}
	return d
}

// activeReader returns a reader that has received a message, and so has shown that reading works.
func (c *cell) activeReader(user login, from *destination) receiveFunc {
	c.Helper()
	receive := c.reader(user, source{destination: from})
	c.store(from, 0, allowed.body)
	c.expectDelivery(receive, allowed.body)
	return receive
}

// activeSender returns a sender that has stored the message allowed, and so has shown that sending works.
func (c *cell) activeSender(user login, to *destination) sendFunc {
	c.Helper()
	send := c.sender(user, to)
	c.succeeds("sending an allowed message", send.of(allowed))
	c.expectStored(to, allowed.body)
	return send
}

// manager connects a client that declares and deletes.
func (c *cell) manager(user login) (m manager) {
	c.Helper()
	c.succeeds("connecting", func() (err error) {
		m, err = drivers[c.frontEnd].manager(c, user)
		return err
	})
	return m
}
