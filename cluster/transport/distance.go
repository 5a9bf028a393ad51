package transport

import (
	"sync/atomic"
	"time"
)

// remeasureAfter is the age of the last ping from which RoundTrip sends another one.
const remeasureAfter = 25 * time.Millisecond

// roundTrips holds the durations of a connection's last pings. A ping's request ID is its time since the connection was
// opened, which the pong repeats.
type roundTrips struct {
	last   [3]atomic.Int64 // 0 until it is measured
	next   int             // used only by the connection's reader
	pinged atomic.Int64    // the ID of the latest ping
}

func (c *conn) ping() {
	id := int64(time.Since(c.opened))
	c.roundTrips.pinged.Store(id)
	_ = c.send(header{typ: framePing, id: uint64(id)}, []byte(c.m.o.ClusterID()))
}

func (c *conn) notePong(id uint64) {
	r := &c.roundTrips
	r.last[r.next].Store(int64(time.Since(c.opened)) - int64(id))
	r.next = (r.next + 1) % len(r.last)
}

// RoundTrip returns the network's round trip to a broker, or 0 if it is unknown or the broker is this one. It is the
// shortest of the last pings, because the others have also waited for a processor or in a socket. Frequent
// calls cause further pings, so that a busy caller soon learns of a change.
func (m *Mux) RoundTrip(node int32) time.Duration {
	l := m.linkTo(node)
	if l == nil {
		return 0
	}

	c := l.control
	if time.Since(c.opened)-time.Duration(c.roundTrips.pinged.Load()) >= remeasureAfter {
		c.ping()
	}

	var shortest int64
	for i := range c.roundTrips.last {
		if took := c.roundTrips.last[i].Load(); took > 0 && (shortest == 0 || took < shortest) {
			shortest = took
		}
	}
	return time.Duration(shortest)
}
