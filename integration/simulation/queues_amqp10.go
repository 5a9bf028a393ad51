//go:build linux

package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/balsa-broker/balsa/integration/deliveries"
	"github.com/balsa-broker/balsa/integration/history"
	"github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
)

// This file has the clients of a QueueLoad that use AMQP 1.0 over the simulated network.

const (
	// heartbeatInterval is the longest time for which a client waits without sending anything.
	heartbeatInterval = 10 * time.Second
	// returnedBody is an annotation in which a consumer repeats the body of a message that it returns.
	returnedBody = "x-opt-returned-body"
)

// overAMQP10 calls use with a new connection. Faults explain any error except a violation of the protocol.
func (l *QueueLoad) overAMQP10(b *Broker, use func(*amqp10test.Client) error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	conn, err := l.host.Dial(ctx, b.kafkaAddress())
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	c, err := amqp10test.Open(conn, amqp10test.Options{})
	if err == nil {
		err = use(c)
	}
	if errors.Is(err, amqp10test.ErrProtocol) {
		l.violation("broker %d: %v", b.ID, err)
	}
}

// listen is Link.Await, but the end of the time limit is not an error.
func listen(c *amqp10test.Client, link *amqp10test.Link, limit time.Duration, done func() bool) error {
	err := link.Await(limit, done)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.Heartbeat()
		return nil
	}
	return err
}

// publishOnLink publishes for a random time, and then waits for the remaining outcomes.
func (l *QueueLoad) publishOnLink(c *amqp10test.Client) error {
	address := amqp10.QueueAddress(l.layout.Key)
	if l.layout.Exchange != "" {
		address = "/exchanges/" + l.layout.Exchange + "/" + l.layout.Key
	}
	link, err := c.Sender(address)
	publisher, sent, answered := l.publishers, 0, 0
	c.Outcome = func(id uint32, err error) {
		answered++
		if err == nil {
			l.History.Confirmed(publisher, int(id))
			l.accepted.Add(1)
		}
	}
	leave := time.Now().Add(l.c.between(0, 5*time.Minute))
	for err == nil && !isClosed(l.done) {
		leaving := isClosed(l.stop) || time.Now().After(leave)
		if leaving && answered == sent {
			break
		}
		if !leaving && sent-answered < maxUnconfirmed {
			var m amqp10.Delivery
			m.Properties, m.Body = l.History.Sent(publisher, sent), history.Value(publisher, sent, 40+l.c.intN(400))
			if err := link.Post(m.Append(nil)); err != nil {
				return err
			}
			sent++
		}
		err = listen(c, link, l.c.between(0, 2*l.pace), func() bool { return false })
	}
	return err
}

func (l *QueueLoad) consumeOnLinks(credit int) {
	for run := 0; l.pause(); run++ {
		if s, ok := l.c.connect(l.done); ok {
			name := fmt.Sprintf("link %d with credit %d", run, credit)
			l.overAMQP10(s.broker, func(c *amqp10test.Client) error { return l.consumeOnLink(c, s.broker, name, credit) })
		}
	}
}

// consumeOnLink consumes for a random time. It renews its credit only after it has settled all deliveries, so the
// history can treat the credit as a prefetch limit. It ends with a drain, because the other consumers would hide a link
// that is stuck.
func (l *QueueLoad) consumeOnLink(c *amqp10test.Client, b *Broker, name string, credit int) error {
	link, err := c.Receiver(amqp10.QueueAddress(l.name))
	if err != nil {
		return err
	}
	seen := linkHistory{l.History.Consumer(name, int(b.ID), credit), map[string]bool{}}
	leave, faultsUntil := time.Now().Add(l.c.between(0, 5*time.Minute)), time.Now()
	for leaving := false; !leaving || link.Draining; {
		if !isClosed(l.done) {
			faultsUntil = time.Now()
		} else if time.Since(faultsUntil) > time.Minute {
			l.violation("stuck: broker %d does not answer the drain of %s", b.ID, name)
			return nil
		}
		if !link.Draining {
			leaving = isClosed(l.done) || time.Now().After(leave)
			link.Grant(credit, leaving || l.c.intN(5) == 0)
		}
		draining := link.Draining
		err := listen(c, link, heartbeatInterval, func() bool { return len(link.Inbox) > 0 || link.Draining != draining })
		if err != nil {
			return err
		}
		for i := range link.Inbox {
			l.settleOnLink(link, seen, &link.Inbox[i])
		}
		link.Inbox = nil
	}
	if l.c.intN(2) == 0 { // otherwise the connection is lost
		c.Close()
	}
	return nil
}

// linkHistory records what one link has received.
type linkHistory struct {
	*deliveries.Consumer
	annotated map[string]bool // the bodies that it has returned with an annotation
}

func (l *QueueLoad) settleOnLink(link *amqp10test.Link, seen linkHistory, d *amqp10test.Delivery) {
	body := d.Value().Bytes()
	seen.Delivered(body, d.Redelivered)
	if returned := d.Annotations.Get(returnedBody).Bytes(); returned != nil {
		l.annotated.Add(1)
		if !bytes.Equal(returned, body) {
			l.violation("message %.20q has the annotation of message %.20q", body, returned)
		}
	} else if seen.annotated[string(body)] && seen.SeesOwnOutcomes() {
		l.violation("message %.20q has lost its annotation", body)
	}
	time.Sleep(l.c.between(0, l.pace/2)) // simulate processing time
	switch n := l.c.intN(20); n {
	case 0:
		seen.Returned(1)
		link.Settle(d.ID, amqp10.Released)
	case 1, 2, 3, 4:
		seen.annotated[string(body)] = true
		seen.Returned(1)
		link.Settle(d.ID, amqp10test.Modified(n <= 2, returnedBody, body))
	default:
		seen.Acked(1)
		link.Settle(d.ID, amqp10.Accepted)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
