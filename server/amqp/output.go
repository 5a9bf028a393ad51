package amqp

import (
	"runtime/debug"
	"sync"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue"
)

const (
	writeAt    = 64 << 10  // the bytes of deliveries that are collected for one write
	maxOut     = 256 << 10 // the reader goroutine waits while more bytes than this are unwritten
	keepOut    = 256 << 10 // the largest buffer that is reused
	takeAtOnce = 256       // the most deliveries written for one consumer before the next has its turn
	stallTime  = 30 * time.Minute
)

// output is what a connection still has to write. The connection's lock guards it.
//
// The writer goroutine runs only while there is something to write, so an idle connection needs no memory for the
// writer's stack and buffers.
type output struct {
	out     []byte      // frames, in order
	final   bool        // connection.close or close-ok was queued, and nothing may follow
	answers []*channel  // channels with confirms to write
	unread  int         // the number of confirms that are not written yet
	gets    []getReply  // answers to basic.get
	awake   []*consumer // consumers that may have deliveries
	writing bool
	written uint64 // bytes written so far
}

// getReply is the answer to a basic.get.
type getReply struct {
	consumer *consumer
	delivery queue.Delivery
	ready    uint32
}

var buffers = sync.Pool{New: func() any { b := make([]byte, 0, writeAt); return &b }}

func putBuffer(b []byte) {
	if cap(b) > 0 && cap(b) <= keepOut {
		b = b[:0]
		buffers.Put(&b)
	}
}

// send queues a method. It waits while too much output is pending, so only the reader and asynchronous methods may call
// it.
func (c *conn) send(channel uint16, m any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awaitRoom()
	c.sendNow(channel, m)
}

// awaitRoom waits while too much output is pending. The caller holds mu.
func (c *conn) awaitRoom() {
	for len(c.out) > maxOut && !c.gone() && !c.stopping() {
		c.changed.Wait()
	}
}

// sendNow is like send, but never waits. The caller holds mu.
func (c *conn) sendNow(channel uint16, m any) {
	if !c.final && !c.ended {
		c.out = wire.AppendMethod(c.buffer(), channel, m)
		c.startWriter()
	}
}

func (c *conn) buffer() []byte {
	if c.out == nil {
		c.out = *buffers.Get().(*[]byte)
	}
	return c.out
}

// sendLast writes the last method of the connection.
func (c *conn) sendLast(m any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sendNow(0, m)
	c.final = true
}

// flush waits until all output is written or the connection has ended.
func (c *conn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.writing && !c.ended {
		c.changed.Wait()
	}
}

// startWriter makes sure that the writer runs. The caller holds mu.
func (c *conn) startWriter() {
	if !c.writing {
		c.writing = true
		c.s.tasks.Go(c.write)
	}
}

// write is the writer goroutine. It writes all pending output with as few system calls as possible, and then exits.
func (c *conn) write() {
	var free []byte      // the buffer of the previous iteration
	var todo writerRound // reused between iterations
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic while writing to an AMQP client", "panic", p, "stack", string(debug.Stack()))
			c.kill()
			c.mu.Lock()
			c.writing = false
			c.changed.Broadcast()
			c.mu.Unlock()
		}
	}()
	for {
		c.mu.Lock()
		c.changed.Broadcast() // the output or the unconfirmed bytes may have shrunk
		if c.ended || (len(c.out) == 0 && len(c.answers) == 0 && len(c.gets) == 0 &&
			(len(c.awake) == 0 || c.throttle != nil)) {
			c.writing = false
			if c.ended || len(c.out) == 0 {
				putBuffer(c.out)
				c.out = nil
			}
			c.mu.Unlock()
			putBuffer(free)
			return
		}
		b := c.buffer()
		c.out = free
		for _, ch := range c.answers {
			ch.answering = false
			if !c.final {
				b = ch.confirms.appendTo(b, ch.id)
			}
		}
		clear(c.answers)
		c.answers, c.unread = c.answers[:0], 0
		todo.gets, c.gets = c.gets, todo.gets[:0]
		todo.awake = todo.awake[:0]
		if c.throttle == nil {
			todo.awake, c.awake = c.awake, todo.awake
		}
		if c.final {
			todo.gets, todo.awake = todo.gets[:0], todo.awake[:0]
		}
		c.mu.Unlock()

		answers := len(b)
		b = todo.appendDeliveries(c, b)
		if len(b) > answers {
			c.meterDeliveries(len(b) - answers)
		}
		if len(b) > 0 {
			written := c.nc.Delivering(len(b))
			n, err := c.nc.Write(b)
			written()
			c.mu.Lock()
			c.written += uint64(n)
			c.mu.Unlock()
			if err != nil {
				c.kill()
			} else {
				todo.settleNoAck()
			}
		}
		if cap(b) > keepOut {
			b = nil
		}
		free = b[:0]
	}
}
