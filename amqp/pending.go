package amqp

import (
	"bytes"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

const (
	// maxPending is how many bytes of frames a connection keeps behind methods that wait. Many connections have less each: unconfirmedLimit.
	maxPending = 1 << 20
	// finishTime is how long such methods may still wait when the client has gone.
	finishTime = 2 * time.Second
)

// keep keeps a frame that came while a method of its channel runs. It returns false if the method is done, or if too much is kept.
func (ch *channel) keep(f wire.Frame) bool {
	c := ch.c
	size := len(f.Payload) + messageCost
	if c.pending+size > min(maxPending, c.s.unconfirmedLimit()) {
		return false
	}
	c.mu.Lock() // so that the method, when it ends, sees the frame
	defer c.mu.Unlock()
	if isClosed(ch.busy) || !c.nc.Memory.TryTake(size) {
		return false
	}
	f.Payload = bytes.Clone(f.Payload)
	ch.pending.push(f)
	c.pending += size
	return true
}

// catchUp waits for the method that runs, and carries out the frames that came meanwhile, up to the next method that runs beside the reader.
func (ch *channel) catchUp() error {
	select {
	case <-ch.busy:
	case <-ch.c.stopped:
		return ch.c.reason
	}
	ch.busy = nil
	for ch.busy == nil && ch.pending.len() > 0 {
		f := ch.pending.list()[0]
		ch.pending.drop(1)
		ch.c.pending -= len(f.Payload) + messageCost
		ch.c.nc.Memory.Release(len(f.Payload) + messageCost)
		if err := ch.c.handle(f); err != nil { // the frame may be for the next channel of this number
			return err
		}
	}
	return nil
}

// resume carries out the frames whose channels have become free. It returns false if there are none.
func (c *conn) resume() (resumed bool, err error) {
	for _, ch := range c.channels {
		if ch.pending.len() > 0 && isClosed(ch.busy) {
			resumed = true
			if err := ch.catchUp(); err != nil {
				return true, err
			}
		}
	}
	return resumed, nil
}

// finish carries out all frames that are kept, when the client has gone for this reason. After finishTime methods no longer wait for the queues.
func (c *conn) finish(reason error) error {
	if code, _ := replyOf(reason); code != 0 {
		return reason // the broker ends the connection, and hears nothing more
	}
	defer time.AfterFunc(finishTime, c.cancel).Stop()
	for c.pending > 0 { // the frames can open channels, which the inner loop may miss
		for _, ch := range c.channels {
			if ch.pending.len() == 0 {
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
