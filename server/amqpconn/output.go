package amqpconn

import "sync"

const (
	// WriteAt is how many bytes of deliveries are collected for one write.
	WriteAt = 64 << 10
	// TakeAtOnce is the most deliveries written for one consumer before the next has its turn.
	TakeAtOnce = 256
	// MaxOut is how many bytes may be unwritten before the reader goroutine waits.
	MaxOut = 256 << 10

	keepOut = 256 << 10 // the largest buffer that is reused
)

// output is what a connection still has to write. The connection's lock guards it.
//
// The writer goroutine runs only while there is something to write, so an idle connection needs no memory for the
// writer's stack and buffers.
type output struct {
	Out     []byte // frames, in order
	Final   bool   // the frame that closes the connection was queued, and nothing may follow
	Unread  int    // the number of confirms that the front end holds until Collect
	writing bool
	written uint64 // bytes written so far
}

var buffers = sync.Pool{New: func() any { b := make([]byte, 0, WriteAt); return &b }}

func putBuffer(b []byte) {
	if cap(b) > 0 && cap(b) <= keepOut {
		b = b[:0]
		buffers.Put(&b)
	}
}

// AwaitRoom waits while too much output is pending. The caller holds Mu.
func (c *Conn) AwaitRoom() {
	for len(c.Out) > MaxOut && !c.Gone() && !c.stopping() {
		c.AwaitClient()
	}
}

// Buffer returns Out, for appending. The caller holds Mu.
func (c *Conn) Buffer() []byte {
	if c.Out == nil {
		c.Out = *buffers.Get().(*[]byte)
	}
	return c.Out
}

// Flush waits until all output is written or the connection has ended.
func (c *Conn) Flush() {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for c.writing && !c.Ended {
		c.Changed.Wait()
	}
}

// StartWriter makes sure that the writer runs. The caller holds Mu.
func (c *Conn) StartWriter() {
	if !c.writing {
		c.writing = true
		c.s.tasks.Go(c.write)
	}
}

// write is the writer goroutine. It writes all pending output with as few system calls as possible, and then exits.
func (c *Conn) write() {
	defer c.Recover(func(error) {
		c.Kill()
		c.Mu.Lock()
		c.writing = false
		c.Changed.Broadcast()
		c.Mu.Unlock()
	})
	for {
		c.Mu.Lock()
		c.Changed.Broadcast() // the output, the unread confirms and the answers to gets shrink before the lock is free
		if c.Ended || (len(c.Out) == 0 && !c.front.Pending()) {
			c.writing = false
			if c.Ended || len(c.Out) == 0 {
				putBuffer(c.Out)
				c.Out = nil
			}
			c.Mu.Unlock()
			return
		}
		b := c.Buffer()
		c.Out = nil
		b = c.front.Collect(b)
		c.Mu.Unlock()

		b = c.front.AppendDeliveries(b)
		if len(b) == 0 {
			putBuffer(b)
			continue
		}

		n, err := c.Net.Deliver(nil, b, putBuffer)
		c.Mu.Lock()
		c.written += uint64(n)
		c.Mu.Unlock()
		if err != nil {
			c.Kill()
		} else {
			c.front.Written()
		}
	}
}
