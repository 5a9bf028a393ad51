package amqpconn

import (
	"sync"
	"time"
)

// handlingTime is how much of the time between two reads counts as the normal handling of frames. Without it, the
// consumer timeouts of a busy connection would hardly run.
const handlingTime = 100 * time.Millisecond

// consumerClock measures the time that the broker leaves a connection unread for its own reasons, such as a quota or a
// lack of memory. The client's acknowledgements wait in the socket meanwhile.
type consumerClock struct {
	mu      sync.Mutex    // guards the fields below; locked after Conn.Mu
	waits   int           // goroutines that are waiting for the client to send or to read
	lastEnd time.Duration // when the last such wait ended, measured from the start of the connection
	stopped time.Duration // the total time that did not count, up to lastEnd
}

// stoppedBy returns the total time that did not count up to now. The caller holds mu.
func (k *consumerClock) stoppedBy(now time.Duration) time.Duration {
	if k.waits > 0 {
		return k.stopped
	}
	return k.stopped + max(now-k.lastEnd-handlingTime, 0)
}

// ConsumerTime returns the time by which consumer timeouts are measured. It is the age of the connection, without the
// pauses in which the broker would not have noticed an acknowledgement.
func (c *Conn) ConsumerTime() time.Duration {
	c.clock.mu.Lock()
	defer c.clock.mu.Unlock()
	now := time.Since(c.Started)
	return now - c.clock.stoppedBy(now)
}

// beginClientWait keeps ConsumerTime running until the matching endClientWait.
func (c *Conn) beginClientWait() {
	c.clock.mu.Lock()
	defer c.clock.mu.Unlock()
	c.clock.stopped = c.clock.stoppedBy(time.Since(c.Started))
	c.clock.waits++
}

func (c *Conn) endClientWait() {
	c.clock.mu.Lock()
	defer c.clock.mu.Unlock()
	c.clock.lastEnd = time.Since(c.Started)
	c.clock.waits--
}

// AwaitClient is Changed.Wait for a caller that waits until the client has read some output. The client causes this
// pause, so its consumer timeouts continue to run.
func (c *Conn) AwaitClient() {
	c.beginClientWait()
	defer c.endClientWait()
	c.Changed.Wait()
}
