package zeromq

import (
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/queue"
)

// role is what the broker does for one type of socket. An error ends the connection.
type role interface {
	// The reader goroutine calls these methods. If tooLarge is not nil, m has only the first frames.
	message(m zmtp.Message, tooLarge error) error
	command(zmtp.Command) error
	beforeRead() error // precedes each read from the socket

	// The writer goroutine calls these methods.
	appendOutput(b []byte) (_ []byte, deliveries int, err error)
	written()
	busy() bool // an answer or a receipt is outstanding

	tick()  // every checkInterval, concurrently with all other methods
	close() // after both goroutines have ended
}

// passive has the default methods of a role.
type passive struct{}

func (passive) message(zmtp.Message, error) error          { return nil }
func (passive) command(zmtp.Command) error                 { return nil }
func (passive) beforeRead() error                          { return nil }
func (passive) appendOutput(b []byte) ([]byte, int, error) { return b, 0, nil }
func (passive) written()                                   {}
func (passive) busy() bool                                 { return false }
func (passive) tick()                                      {}
func (passive) close()                                     {}

// socketType describes a type of socket that a peer can have.
type socketType struct {
	partner string // the type that the broker announces
	open    func(*conn, *meta.Topic) (role, error)
	reads   bool // it needs Read on the destination instead of Write
	sends   bool // its messages are published
	// unanswered is set if the peer never learns what has become of its messages.
	unanswered bool
	requests   bool // its messages have an envelope, and get an answer
	// stays keeps the connection while the broker is cut off from the cluster, because closing it would lose messages.
	// Other peers are disconnected, so that they can find another broker.
	stays bool
}

var socketTypes = map[string]socketType{
	"PUSH":   {partner: "PULL", open: openSender, sends: true, unanswered: true, stays: true},
	"PUB":    {partner: "SUB", open: openSender, sends: true, unanswered: true, stays: true},
	"XPUB":   {partner: "SUB", open: openSender, sends: true, unanswered: true, stays: true},
	"REQ":    {partner: "ROUTER", open: openRequester, sends: true, requests: true},
	"DEALER": {partner: "ROUTER", open: openRequester, sends: true, requests: true},
	"REP":    {partner: "DEALER", open: openReplier, reads: true, sends: true},
	"PULL":   {partner: "PUSH", open: openPuller, reads: true},
	"SUB":    {partner: "PUB", open: openSubscriber, reads: true, stays: true},
	"XSUB":   {partner: "PUB", open: openSubscriber, reads: true, stays: true},
}

var (
	errNeedsQueue  = errors.New("it needs a queue, but the destination is a stream")
	errNeedsStream = errors.New("it needs a stream, but the destination is a queue")
)

// consume adds a consumer to the destination.
func (c *conn) consume(prefetch int) (queue.Consumer, error) {
	consumer, err := c.session.Consume(c.ctx, requestName, queue.Consume{
		VHost: c.e.queue.VHost, Queue: c.e.queue.Name, Tag: "zeromq-" + c.peer, Prefetch: prefetch,
		Wake: c.wake, Cancelled: c.end,
	})
	if err != nil {
		return nil, err
	}
	if _, err := c.e.topic(); err != nil { // The name may belong to a new queue by now.
		consumer.Close()
		return nil, err
	}
	return consumer, nil
}
