package listener

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
)

// This file writes the output of AMQP, RocketMQ and ZeroMQ connections. A client decides how long a write takes, so a
// write may keep its buffer only while memory is plentiful.

// Memory returns the broker's memory budget.
func (s *Server) Memory() *memory.Budget { return s.o.Memory }

// pieces has the buffers through which an Unsent is written. A blocked write keeps only one of them.
var pieces = sync.Pool{New: func() any { return new([memory.Small]byte) }}

// Deliver writes a short head, which may be empty, and a body. Concurrent calls do not mix their bytes.
//
// It takes over the body, and the caller must keep no reference to it. If the buffer can be reused afterwards, Deliver
// passes it to recycle, which may be nil.
func (c *Conn) Deliver(head, body []byte, recycle func([]byte)) (written int, err error) {
	// Writes that block can keep a quarter of the pool in this way, which leaves it uncrowded.
	pool := &c.s.o.Memory.Deliveries
	if size := int64(cap(body)); size <= memory.Small || pool.Used() < pool.Limit()/4 {
		pool.Add(size)
		defer pool.Release(size)
		written, err = c.writeWhole(head, body)
		if recycle != nil {
			recycle(body)
		}
		return written, err
	}

	rest := c.Hold(body, recycle)
	defer rest.Close()
	return c.writeInPieces(head, rest)
}

// DeliverTo is like Deliver for a front end whose own writer leads to the connection, such as a stream of HTTP/2.
func (c *Conn) DeliverTo(w io.Writer, body []byte) error {
	pool := &c.s.o.Memory.Deliveries
	if size := int64(cap(body)); size <= memory.Small || pool.Used() < pool.Limit()/4 {
		pool.Add(size)
		defer pool.Release(size)
		_, err := w.Write(body)
		return err
	}

	rest := c.Hold(body, nil)
	defer rest.Close()
	_, err := copyInPieces(w, nil, rest)
	return err
}

func (c *Conn) writeWhole(head, body []byte) (int, error) {
	c.BeginWrite()
	defer c.EndWrite()

	if len(head) == 0 {
		return c.Conn.Write(body)
	}
	n, err := (&net.Buffers{head, body}).WriteTo(c.Conn)
	return int(n), err
}

func (c *Conn) writeInPieces(head []byte, rest *Unsent) (written int, err error) {
	c.BeginWrite()
	defer c.EndWrite()
	return copyInPieces(c.Conn, head, rest)
}

func copyInPieces(w io.Writer, head []byte, rest *Unsent) (written int, err error) {
	piece := pieces.Get().(*[memory.Small]byte)
	defer pieces.Put(piece)
	for len(head)+rest.Len() > 0 {
		size := copy(piece[:], head)
		head = head[size:]
		more := min(len(piece)-size, rest.Len())
		if err := rest.Next(piece[size : size+more]); err != nil {
			return written, err
		}

		n, err := w.Write(piece[:size+more])
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// writes is the state of a connection's calls of Deliver.
type writes struct {
	mu      sync.Mutex    // held during a write
	count   atomic.Uint64 // rises at the start and the end of each write, so it is odd meanwhile
	watched atomic.Bool   // a timer will call Conn.watchWrite
}

// BeginWrite and EndWrite enclose a write that does not use Deliver, so that a client that does not read is listed.
func (c *Conn) BeginWrite() {
	c.writes.mu.Lock()
	count := c.writes.count.Add(1)
	if !c.writes.watched.Swap(true) {
		time.AfterFunc(holdup.Notable, func() { c.watchWrite(count) })
	}
}

func (c *Conn) EndWrite() {
	c.writes.count.Add(1)
	c.writes.mu.Unlock()
}

// watchWrite shows the operator a client whose write is still the one that was seen before. One timer serves all writes
// of a second, so a write costs none.
func (c *Conn) watchWrite(seen uint64) {
	w := &c.writes
	w.watched.Store(false)
	count := w.count.Load()
	if count%2 == 0 {
		return
	}

	if count == seen {
		c.s.o.Memory.Holdups.Note(c.notReading())
	}
	if !w.watched.Swap(true) {
		time.AfterFunc(holdup.Notable, func() { c.watchWrite(count) })
	}
}

func (c *Conn) notReading() holdup.Holdup {
	return holdup.Holdup{Client: c.Name(), Reason: holdup.NotReading}
}

// WindowClosed shows the operator that the client accepts no deliveries, until the caller calls opened.
func (c *Conn) WindowClosed() (opened func()) { return c.s.o.Memory.Holdups.Begin(c.notReading()) }
