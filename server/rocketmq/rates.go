package rocketmq

import (
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/gateway"
)

// The protocol has no throttle time. The broker stops reading from a producer instead, and delays other requests.

// writerFor returns the reader goroutine's writer for a request of a producer group, when the group's quota allows it.
func (r *request) writerFor(group string) *gateway.Writer {
	c := r.conn
	r.session = r.session.ForGroup(group)
	if c.link == nil { // For a link, the write waits or is refused.
		c.pauseReading(r.session.SendPause())
	}
	c.writer.Switch(r.session, r.handler.name)
	return c.writer
}

// pauseReading takes the pause that producer_byte_rate asks for. A throttled client must not keep memory that others
// need, so the caller must have no reservation, and the frame can be evicted.
func (c *conn) pauseReading(pause time.Duration) {
	if pause == 0 {
		return
	}

	c.s.m.throttled.Add(pause.Seconds())
	if c.link != nil { // Its calls wait for their turn instead, each until its own deadline.
		c.link.pausedUntil = time.Now().Add(pause)
		return
	}
	c.nc.Memory.Pause(false)
	_ = retry.Sleep(c.ctx, pause) // the reader notices by itself that the connection has ended
	c.nc.Memory.Pause(c.hasLargeFrame)
}

// countWait counts the pause that the gateway is about to impose on a request, unless it will refuse the request.
func (s *Server) countWait(pause time.Duration) {
	if pause <= gateway.Patience {
		s.m.throttled.Add(pause.Seconds())
	}
}
