package listener

import (
	"net"
	"time"

	"github.com/balsa-broker/balsa/service/auth"
)

// maxProbations bounds the open connections that have arrived while the broker's admission was closed.
const maxProbations = 64

// probation is the state of such a connection. Its front end tells the client why it is refused, or keeps the
// connection if it is an operator's. A client that does not get that far in time is disconnected.
type probation struct {
	s       *Server
	timeout *time.Timer
}

// beginProbation returns nil if too many connections are on probation.
func (s *Server) beginProbation(nc net.Conn) *probation {
	if s.onProbation.Add(1) > maxProbations {
		s.onProbation.Add(-1)
		return nil
	}
	return &probation{s: s, timeout: time.AfterFunc(auth.HandshakeTime, func() { _ = nc.Close() })}
}

// end is called once, when the connection has closed. The receiver may be nil.
func (p *probation) end() {
	if p != nil {
		p.timeout.Stop()
		p.s.onProbation.Add(-1)
	}
}

// CheckAdmission returns memory.ErrExhausted if the front end must close the connection, because the broker has had no
// memory for it since it arrived. An operator's command is admitted, so that the broker can be repaired. Calls must not
// overlap, and only the first one can refuse.
func (c *Conn) CheckAdmission(operator bool) error {
	trial := c.probation
	if trial == nil {
		return nil
	}
	c.probation = nil

	if !operator {
		if err := c.s.o.Memory.AdmitState(c.Identity.Host); err != nil {
			return err
		}
	}
	trial.timeout.Stop()
	return nil
}
