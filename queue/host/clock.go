package host

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/queue/refusal"
)

// ClockJitter is how far the cluster's time may step back because the clocks of other brokers are not measured exactly.
const ClockJitter = 1000 // ms

// Clock is the cluster's time in ms since 1970, for ending delays and times to live. None ends while it is not trusted (rule Q16). It never steps
// back by a little: a message would seem to be stored in the future.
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

// StartTime is the cluster's time in ms since 1970, for beginning a delay or a time to live. It is never early, and waits until a broker that has
// just started has compared its clock with the others.
func (h *Host) StartTime(ctx context.Context) (time.Time, error) {
	for pause := Backoff(); ; {
		if now := h.Node.MedianTime(); now.Known {
			return now.Latest, nil
		}
		if isolated, _ := h.Node.Isolated(); isolated {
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
