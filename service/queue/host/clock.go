package host

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// ClockJitter is how far, in ms, the cluster's time can step back because other brokers' clocks are not measured
// exactly.
const ClockJitter = 1000

// Clock returns the lower bound of the cluster's time in Unix ms. Delays and TTLs expire by this clock, but only while
// it is trusted (rule Q16). Clock hides small backward steps, which would make a message appear to have been stored in
// the future.
func (h *Host) Clock() (ms int64, trusted bool) {
	now := h.Node.MedianTime()
	ms = now.Earliest.UnixMilli()
	if last := h.lastTime.Load(); ms <= last && last-ms < ClockJitter {
		return last, now.Trusted
	}
	if now.Known {
		h.lastTime.Store(ms)
	}
	return ms, now.Trusted
}

// StartTime returns the upper bound of the cluster's time. Delays and TTLs begin at this time, so that they never
// expire early. On a broker that has just started, StartTime waits until the brokers' clocks have been compared.
func (h *Host) StartTime(ctx context.Context) (time.Time, error) {
	for pause := Backoff(); ; {
		if now := h.Node.MedianTime(); now.Known {
			return now.Latest, nil
		}
		if isolated, _ := h.Node.Lease.Isolated(); isolated {
			return time.Time{}, refusal.ErrIsolated
		}
		if err := ctx.Err(); err != nil {
			return time.Time{}, err
		}
		if err := h.Sleep(pause.Next()); err != nil {
			return time.Time{}, err
		}
	}
}
