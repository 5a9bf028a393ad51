package amqpconn

import (
	"context"
	"errors"
	"io"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Stop closes the connection gracefully, and sends the reason to the client. It may be called from any goroutine, and
// more than once.
func (c *Conn) Stop(reason error) {
	c.stopOnce.Do(func() { c.reason = reason; close(c.stopped) })
	c.cancelWaits()
	_ = c.Net.SetReadDeadline(time.Unix(1, 0))
	c.Mu.Lock()
	c.Changed.Broadcast()
	c.Mu.Unlock()
}

// evict is like stop, but kills the connection if it has not closed after evictionTime.
func (c *Conn) evict(reason error) {
	c.Stop(reason)
	time.AfterFunc(evictionTime, c.Kill)
}

// Gone reports whether the connection is closing, so that no client waits for answers. The caller holds Mu.
func (c *Conn) Gone() bool { return c.Ended || c.Ctx.Err() != nil }

// Kill closes the socket immediately. It may be called from any goroutine, and more than once.
func (c *Conn) Kill() {
	c.Cancel()
	_ = c.Net.Close()
	c.Mu.Lock()
	c.Ended = true
	if c.tick != nil {
		c.tick.Stop()
	}
	c.Changed.Broadcast()
	c.Mu.Unlock()
}

func (c *Conn) stopping() bool {
	select {
	case <-c.stopped:
		return true
	default:
		return false
	}
}

// Await waits until done is closed, or returns the reason of an earlier Stop.
func (c *Conn) Await(done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-c.stopped:
		return c.reason
	}
}

// BeginClose is called with the error that has ended the reader. It gives published messages time to be stored, and then
// cancels Ctx.
func (c *Conn) BeginClose(reason error) {
	switch code, _ := Classify(reason); {
	case code == wire.ConnectionForced:
		began := time.Now()
		c.awaitStored(shutdownTime)
		c.AwaitChange(shutdownTime-time.Since(began), func() bool { return !c.writing })
	case errors.Is(reason, ErrClosedByClient): // the client may next try to read its messages through another broker
		c.awaitStored(FlushTime)
	case code == 0:
		c.Kill() // the socket has failed
	}
	_ = c.Net.SetWriteDeadline(time.Now().Add(CloseTimeout)) // a client that does not read must not block the close
	c.Cancel()
	c.Mu.Lock()
	c.Changed.Broadcast()
	c.Mu.Unlock()
}

// awaitStored waits for the outcomes of the published messages, for a limited time.
func (c *Conn) awaitStored(limit time.Duration) {
	if c.Session == nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.Ctx, limit)
	defer cancel()
	_ = c.Session.AwaitStored(ctx)
}

// FlushContext returns the context for queue.Consumer.Flush. It outlasts Ctx.
func (c *Conn) FlushContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.s.ctx, FlushTime)
}

// AwaitChange waits on c.Changed until done() returns true or the time limit has passed. It calls done() with the
// lock held.
func (c *Conn) AwaitChange(limit time.Duration, done func() bool) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if done() {
		return
	}
	late := false
	timer := time.AfterFunc(limit, func() {
		c.Mu.Lock()
		late = true
		c.Changed.Broadcast()
		c.Mu.Unlock()
	})
	defer timer.Stop()
	for !done() && !late && !c.Gone() {
		c.Changed.Wait()
	}
}

// NoteClose logs and counts a connection that the broker closes.
func (c *Conn) NoteClose(code uint16, err error) {
	if code != wire.ConnectionForced {
		c.Metrics.Errors.WithLabelValues(wire.ReplyName(code)).Inc()
	}
	c.Log.Info("closing an AMQP connection", "code", code, "reason", err)
}

// AwaitHangUp reads and discards until the client closes its socket, for CloseTimeout at most. If the broker closed
// first, some clients would report a lost connection, and those that still write buffered frames would get a reset
// instead of the reply.
func (c *Conn) AwaitHangUp() {
	_ = c.Net.SetReadDeadline(time.Now().Add(CloseTimeout))
	if !c.stopping() { // check this after setting the deadline, which may replace that of c.Stop
		_, _ = io.Copy(io.Discard, c.Net)
	}
}

// Discard reads and drops input until its last bytes are the client's confirmation of a close. It passes raw bytes,
// because frame boundaries may have been lost. Closing the socket earlier would make the kernel discard data that the
// client has not read.
func (c *Conn) Discard(confirmed func(tail []byte) bool) {
	for !confirmed(c.Input()) {
		c.keepTail()
		n, err := c.Net.Read(c.in[c.end:])
		if err != nil {
			return
		}
		c.end += n
	}
}
