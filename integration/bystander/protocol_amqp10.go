package bystander

import (
	"fmt"
	"net"
	"sync"
	"time"

	goamqp "github.com/Azure/go-amqp"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
)

// amqp10Connection uses go-amqp. All of its links share one session.
type amqp10Connection struct {
	c       *clients
	conn    *goamqp.Conn
	session *goamqp.Session
}

func dialAMQP10(c *clients) (*amqp10Connection, error) {
	socket, err := c.dial(c.scenario.product.Addrs[0])
	if err != nil {
		return nil, err
	}
	if c.obstacle == closedWindow {
		socket = closeWindow(c, socket)
	}

	// The client never gives up on a broker that slows it down. A negative WriteTimeout would break its heartbeats.
	options := goamqp.ConnOptions{
		SASLType: goamqp.SASLTypePlain("guest", "guest"), IdleTimeout: -1, WriteTimeout: 24 * time.Hour,
	}
	conn, err := goamqp.NewConn(c.ctx, socket, &options)
	if err != nil {
		return nil, err
	}
	session, err := conn.NewSession(c.ctx, nil)
	return &amqp10Connection{c, conn, session}, err
}

func (a *amqp10Connection) sender(to *destination) (sendFunc, error) {
	address := "/queues/" + to.name
	if to.kind == fanout {
		address = "/exchanges/" + to.name
	}
	link, err := a.session.NewSender(a.c.ctx, address, nil)
	return a.sendOn(link), err
}

func (a *amqp10Connection) sendOn(link *goamqp.Sender) sendFunc {
	return func(body []byte) (func() error, error) {
		message := goamqp.NewMessage(body)
		message.Header = &goamqp.MessageHeader{Durable: true}
		receipt, err := a.sendOrGiveUp(link, message)
		return func() error {
			outcome, err := receipt.Wait(a.c.ctx)
			if _, accepted := outcome.(*goamqp.StateAccepted); err == nil && !accepted {
				return fmt.Errorf("%w: %v", errRefused, outcome)
			}
			return err
		}, err
	}
}

// sendOrGiveUp returns when the clients are closed. If its connection ends while a frame is queued, go-amqp can wait
// for that frame forever, whatever its context says.
func (a *amqp10Connection) sendOrGiveUp(link *goamqp.Sender, message *goamqp.Message) (goamqp.SendReceipt, error) {
	var receipt goamqp.SendReceipt
	sent := make(chan error, 1)
	go func() {
		var err error
		receipt, err = link.SendWithReceipt(a.c.ctx, message, nil)
		sent <- err
	}()

	select {
	case err := <-sent:
		return receipt, err
	case <-a.c.ctx.Done():
		return goamqp.SendReceipt{}, a.c.ctx.Err()
	}
}

func (a *amqp10Connection) receiver(from *destination, prefetch int) (receiveFunc, error) {
	link, err := a.session.NewReceiver(a.c.ctx, "/queues/"+from.name, &goamqp.ReceiverOptions{Credit: int32(prefetch)})

	return func() ([]byte, func() error, error) {
		message, err := link.Receive(a.c.ctx, nil)
		if err != nil {
			return nil, nil, err
		}
		return message.GetData(), func() error { return link.AcceptMessage(a.c.ctx, message) }, nil
	}, err
}

// windowCloser sets the incoming window in a client's flow frames to 0, because go-amqp never closes its window as
// other libraries do. It relies on go-amqp writing one frame at a time, and on a single session.
type windowCloser struct {
	net.Conn

	mu      sync.Mutex // guards the fields below, and writes to Conn
	open    bool
	opening []byte // the frame that restores the window
}

// closeWindow returns a socket whose window opens when the clients resume.
func closeWindow(c *clients, socket net.Conn) net.Conn {
	w := &windowCloser{Conn: socket}
	c.run(func() error {
		if err := c.awaitResume(); err != nil {
			return err
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.open = true
		_, err := socket.Write(w.opening)
		return err
	})
	return w
}

func (w *windowCloser) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	frame, _, err := wire.ReadFrame(b, len(b))
	if w.open || err != nil || frame.Performative != wire.DescribesFlow {
		return w.Conn.Write(b)
	}
	flow, err := wire.ReadFlow(frame.Fields)
	if err != nil {
		return 0, err
	}

	ofSession := flow
	ofSession.HasLink = false
	w.opening = wire.AppendFrame(nil, frame.Channel, ofSession.Encode())

	flow.IncomingWindow = 0
	if _, err := w.Conn.Write(wire.AppendFrame(nil, frame.Channel, flow.Encode())); err != nil {
		return 0, err
	}
	return len(b), nil
}
