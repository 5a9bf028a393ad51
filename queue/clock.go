package queue

import (
	"context"
	"time"
)

// jitter is how far the cluster's time may step back because the clocks of other brokers are not measured exactly.
const jitter = 1000 // ms

// clock is the cluster's time in ms since 1970, for ending delays and times to live. None ends while it is not trusted (rule Q16). It never steps
// back by a little: a message would seem to be stored in the future.
func (s *Service) clock() (ms int64, trusted bool) {
	now := s.node.MedianTime()
	ms = now.Earliest.UnixMilli()
	if last := s.lastTime.Load(); ms <= last && last-ms < jitter {
		return last, now.Trusted
	}
	if now.Known {
		s.lastTime.Store(ms)
	}
	return ms, now.Trusted
}

// startTime is the cluster's time in ms since 1970, for beginning a delay or a time to live. It is never early, and waits until a broker that has
// just started has compared its clock with the others.
func (s *Service) startTime(ctx context.Context) (time.Time, error) {
	for pause := (backoff{}); ; {
		if now := s.node.MedianTime(); now.Known {
			return now.Latest, nil
		}
		if isolated, _ := s.node.Isolated(); isolated {
			return time.Time{}, errIsolated
		}
		if err := ctx.Err(); err != nil {
			return time.Time{}, err
		}
		if err := s.sleep(pause.next()); err != nil {
			return time.Time{}, err
		}
	}
}

// clock is the time by which a leader decides. A leader without the metadata lease decides nothing by it, because a policy may have changed.
func (l *lead) clock() (ms int64, trusted bool) {
	ms, trusted = l.s.clock()
	return ms, trusted && l.s.node.Leased()
}

// frameTime is the time of a new frame. Without a trusted clock the ledger's time stands still.
func (l *lead) frameTime() int64 {
	if now, trusted := l.clock(); trusted {
		return now
	}
	return 0
}
