package zeromq

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/balsa-broker/balsa/protocol/zmtp"
)

// quietTime is how long the reader must have kept up with a peer before it answers a PING. Any write to a sender that
// has already closed its socket resets the connection, which destroys the messages in the sender's TCP buffer.
const quietTime = 50 * time.Millisecond

// heartbeat is the state of the peer's PINGs. Only the reader goroutine uses it.
type heartbeat struct {
	ttl time.Duration // how long the peer may be silent, or 0

	owedPong []byte
	observed time.Time     // since when the reader has been observed for the owed PONG
	waited   time.Duration // how much of that time it has waited for the peer
}

// pinged notes a PING. Its PONG replaces one that is still owed.
func (h *heartbeat) pinged(ping zmtp.Command) {
	if h.owedPong == nil {
		h.observe()
	}
	h.owedPong = ping.Pong().Append(nil)
	h.ttl = ping.TTL()
}

func (h *heartbeat) observe() {
	h.observed = time.Now()
	h.waited = 0
}

// duePong counts a wait for the socket, and returns the owed PONG if the peer has no backlog. That is so if the reader
// has waited for at least half of the time, however large the messages are.
func (h *heartbeat) duePong(waited time.Duration) (pong []byte) {
	h.waited += waited
	elapsed := time.Since(h.observed)
	if h.owedPong == nil || elapsed < quietTime {
		return nil
	}

	if h.waited >= elapsed/2 {
		pong, h.owedPong = h.owedPong, nil
	}
	h.observe()
	return pong
}

// readSocket reads from the socket. Meanwhile it answers the peer's last PING, and enforces its time to live.
func (c *conn) readSocket(b []byte) (int, error) {
	var silence time.Duration
	for c.owedPong != nil || c.ttl > 0 {
		// The last wait is a short one of its own, so that a broker that was paused finds what has arrived meanwhile.
		patience := quietTime
		if c.owedPong == nil && silence < c.ttl {
			patience = c.ttl - silence
		}
		last := c.ttl > 0 && silence >= c.ttl

		began := time.Now()
		_ = c.link.SetReadDeadline(began.Add(patience))
		n, err := c.link.Read(b)
		_ = c.link.SetReadDeadline(time.Time{})
		if pong := c.duePong(time.Since(began)); pong != nil {
			c.pong.Store(&pong)
			c.wake()
		}

		switch {
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return n, err
		case last:
			return 0, fmt.Errorf("the peer was silent for longer than its HEARTBEAT_TTL of %v", c.ttl)
		}
		silence += patience
	}
	return c.link.Read(b)
}
