package listener

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/spill"
)

var errUnread = errors.New("the client does not read its messages, and the broker has neither memory nor disk for them")

// Unsent is output that waits for a client, and counts in the pool Deliveries. If the client takes none of it for
// memory.Untouched while the pool is crowded, it moves to a file. A message that is partly sent cannot be taken back,
// so this is what lets any number of clients pause. One goroutine at a time may use it.
type Unsent struct {
	c       *Conn
	recycle func([]byte)
	size    int

	mu    sync.Mutex // guards the fields below
	at    int        // the bytes that are sent; its user may read this field without the lock
	seen  int        // the value of at when the timer last fired
	data  []byte     // nil once it is sent or in the file
	lent  bool       // data is being copied to a file, so it must not be reused
	file  *spill.File
	start int // the position of the file's first byte
	timer *time.Timer
}

// Hold takes over a buffer as Deliver does, for a caller that sends it later. The caller must close the result.
func (c *Conn) Hold(b []byte, recycle func([]byte)) *Unsent {
	u := &Unsent{c: c, recycle: recycle, size: len(b), data: b}
	c.s.o.Memory.Deliveries.Add(int64(cap(b)))

	u.mu.Lock()
	defer u.mu.Unlock()
	u.timer = time.AfterFunc(memory.Untouched, u.check)
	return u
}

// Len returns the bytes that are left. The receiver may be nil.
func (u *Unsent) Len() int {
	if u == nil {
		return 0
	}
	return u.size - u.at
}

// Next fills b with the next bytes, of which there must be enough. After an error, the connection must end.
func (u *Unsent) Next(b []byte) error {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.file != nil {
		if err := u.file.Read(b, u.at-u.start); err != nil {
			return err
		}
	} else if len(b) > 0 {
		copy(b, u.data[u.at:])
	}

	// The last piece may block for as long as any other, so the buffer is freed before it is written.
	u.at += len(b)
	if u.at == u.size {
		u.freeLocked()
	}
	return nil
}

// Close frees the memory and the file. It does not wait for the disk.
func (u *Unsent) Close() {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.freeLocked()
	if u.file != nil {
		go u.file.Remove()
		u.file = nil
	}
}

func (u *Unsent) freeLocked() {
	if u.data == nil {
		return
	}

	u.timer.Stop()
	u.c.s.o.Memory.Deliveries.Release(int64(cap(u.data)))
	if u.recycle != nil && !u.lent {
		u.recycle(u.data)
	}
	u.data = nil
}

// check moves the bytes to a file if they are untouched and their memory is needed.
func (u *Unsent) check() {
	budget := u.c.s.o.Memory

	u.mu.Lock()
	defer u.mu.Unlock()
	if u.data == nil {
		return
	}
	if u.at != u.seen || !budget.Deliveries.Crowded() {
		u.seen = u.at
		u.timer.Reset(memory.Untouched)
		return
	}

	// The client may continue meanwhile, so a disk that hangs delays nobody.
	start, rest := u.at, u.data[u.at:]
	u.lent = true
	u.mu.Unlock()
	file, err := budget.Spill.Write(rest)
	u.mu.Lock()

	switch {
	case err == nil && u.data == nil:
		go file.Remove()
	case err == nil:
		u.file = file
		u.start = start
		u.freeLocked()
	case u.data != nil && budget.Deliveries.Full(): // All other consumers would wait for this one.
		go u.c.evict(errors.Join(errUnread, err))
	case u.data != nil:
		u.timer.Reset(memory.Patience)
	}
}

// evict closes the connection of a client that holds memory which others need.
func (c *Conn) evict(reason error) {
	if err := c.Socket.Close(); !errors.Is(err, net.ErrClosed) {
		c.s.budget.evictions.Add(1)
		c.s.o.Guard.Refused(c.Socket.RemoteAddr(), c.Listener, reason)
	}
}
