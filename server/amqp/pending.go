package amqp

import (
	"bytes"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

const (
	// maxPending bounds the bytes of frames that a connection queues for its busy channels. If its session's window
	// is lower, as it is while memory is short, that limit applies instead.
	maxPending = 1 << 20
	// finishTime is how long asynchronous methods may still wait after the client has left.
	finishTime = 2 * time.Second
)

// enqueue queues a frame for a busy channel. It returns false if the channel's asynchronous method has finished or too
// many bytes are queued.
func (ch *channel) enqueue(f wire.Frame) bool {
	c := ch.c
	size := len(f.Payload) + amqpconn.MessageCost
	if c.pending+size > min(maxPending, int(c.Session.Window())) {
		return false
	}
	c.Mu.Lock() // so that the asynchronous method sees this frame when it finishes
	defer c.Mu.Unlock()
	if isClosed(ch.busy) || !c.Net.Memory.TryTake(size) {
		return false
	}
	f.Payload = bytes.Clone(f.Payload)
	ch.pending.Push(f)
	c.pending += size
	return true
}

// dequeue removes the first queued frame of a channel that is not busy.
func (ch *channel) dequeue() wire.Frame {
	f := ch.pending.List()[0]
	ch.pending.Drop(1)
	ch.c.pending -= len(f.Payload) + amqpconn.MessageCost
	ch.c.Net.Memory.Release(len(f.Payload) + amqpconn.MessageCost)
	return f
}

// hasPending reports whether frames are waiting for the channel's asynchronous method.
func (ch *channel) hasPending() bool {
	ch.c.Mu.Lock()
	defer ch.c.Mu.Unlock()
	return ch.pending.Len() > 0
}

// catchUp waits for the channel's asynchronous method, and then handles the queued frames until another such method
// starts.
func (ch *channel) catchUp() error {
	if err := ch.c.Await(ch.busy); err != nil {
		return err
	}
	ch.busy = nil
	for ch.busy == nil && ch.pending.Len() > 0 {
		f := ch.dequeue()
		if err := ch.c.handle(f); err != nil { // the frame may belong to a reopened channel with the same number
			return err
		}
	}
	return nil
}

// Resume handles the queued frames of channels that are no longer busy. It returns false if there are none.
func (c *conn) Resume() (resumed bool, err error) {
	for _, ch := range c.channels {
		if ch.pending.Len() > 0 && isClosed(ch.busy) {
			resumed = true
			if err := ch.catchUp(); err != nil {
				return true, err
			}
		}
	}
	return resumed, nil
}

// finish handles all queued frames after the client has disconnected, and returns the reason for closing the
// connection. After finishTime, methods stop waiting for the queues.
func (c *conn) finish(reason error) error {
	if code, _ := replyOf(reason); code != 0 {
		return reason // the broker is closing the connection, so the frames are dropped
	}
	defer time.AfterFunc(finishTime, c.Cancel).Stop()
	for c.pending > 0 { // the frames can open channels, which the inner loop may miss
		for _, ch := range c.channels {
			if ch.pending.Len() == 0 {
				continue
			}
			if err := ch.catchUp(); err != nil {
				return err
			}
		}
	}
	return reason
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}
