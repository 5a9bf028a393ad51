package amqpclient

import (
	"errors"
	"fmt"
	"os"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// silentPeriods is the number of heartbeat periods after which a silent server is considered lost.
const silentPeriods = 2

// beat sends heartbeats until the connection ends.
func (c *Client) beat() {
	tick := time.NewTicker(c.options.Heartbeat / 2)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			c.send(wire.AppendHeartbeat)
		case <-c.ended:
			return
		}
	}
}

// readSocket reads from the server. Only the time in this function counts as silence, so a callback may block.
func (c *Client) readSocket(b []byte) (int, error) {
	patience := silentPeriods * c.options.Heartbeat
	if patience > 0 {
		_ = c.conn.SetReadDeadline(time.Now().Add(patience)) // The read reports a closed socket.
	}
	n, err := c.conn.Read(b)
	if patience > 0 && errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("the server has sent nothing for %v", patience)
	}
	return n, err
}
