package rocketmq

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// maxRateWait is how long a send-back, a query or a view waits for its quota. After a longer wait, the client might
// have given up.
const maxRateWait = time.Second

// countBytes counts bytes against the quota producer_byte_rate or consumer_byte_rate, and returns how long the client
// must pause.
func (s *Server) countBytes(r *request, rate, group string, bytes int) time.Duration {
	return s.o.Listener.Quotas().Record(rate, r.quotaClient(group), float64(bytes))
}

// throttleReader counts bytes against producer_byte_rate. If they exceed it, the connection pauses after this request.
// It runs on the reader goroutine.
func (s *Server) throttleReader(r *request, group string, bytes int) {
	r.conn.readPause = s.countBytes(r, meta.QuotaProducerRate, group, bytes)
}

// awaitReadPause takes the pause that throttleReader has set. A throttled client must not keep memory that others need,
// so the request must have released its reservation and its decompressed body.
func (c *conn) awaitReadPause() {
	if c.readPause > 0 {
		c.s.m.throttled.Add(c.readPause.Seconds())
		c.nc.Memory.Pause(false)
		_ = retry.Sleep(c.ctx, c.readPause) // the reader notices by itself that the connection has ended
		c.readPause = 0
	}
}

// awaitRate delays a request that has its own goroutine while its client is over a quota, or refuses it if the wait
// would be too long. The bytes of the client's other connections count too.
func (s *Server) awaitRate(r *request, rate, group string) error {
	pause := s.countBytes(r, rate, group, 0)
	switch {
	case pause == 0:
		return nil
	case pause > maxRateWait:
		return refuse(wire.ServiceNotAvailable, "the client is over its quota %s", rate)
	}
	s.m.throttled.Add(pause.Seconds())
	return retry.Sleep(r.ctx, pause)
}
