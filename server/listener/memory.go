package listener

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
)

// This file applies the broker's memory budget to the complete messages of AMQP, RocketMQ and ZeroMQ clients.

// unreadTime is how long a write must have taken before its client can be closed.
const unreadTime = 3 * time.Second

var errUnread = errors.New("the client does not read its messages, and other consumers wait for that memory")

// Memory returns the broker's memory budget.
func (s *Server) Memory() *memory.Budget { return s.o.Memory }

// Delivering counts messages in the pool Deliveries until the caller has written them and calls done. The client
// decides how long that takes, so its socket is closed if the pool gets stuck meanwhile. More such clients are probably
// waiting then, and must not hold up the others for as long again.
func (c *Conn) Delivering(size int) (done func()) {
	if size <= memory.Small {
		return func() {}
	}
	pool := &c.s.o.Memory.Deliveries
	pool.Add(int64(size))
	clock := c.s.budget.clock
	recent := func(at int64) bool { return at > 0 && time.Duration(clock()-at) < memory.StuckAfter }
	var written atomic.Bool
	var check func()
	check = func() {
		switch {
		case written.Load():
		case pool.Stuck() || (pool.Full() && recent(c.s.closedUnread.Load())):
			c.s.closedUnread.Store(clock())
			c.s.budget.evictions.Add(1)
			c.s.o.Guard.Refused(c.Socket.RemoteAddr(), c.Listener, errUnread)
			_ = c.Socket.Close()
		default:
			time.AfterFunc(time.Second, check)
		}
	}
	timer := time.AfterFunc(unreadTime, check)
	return func() {
		written.Store(true)
		timer.Stop()
		pool.Release(int64(size))
	}
}
