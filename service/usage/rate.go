package usage

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Direction selects one of a team's byte rates.
type Direction int

// The directions.
const (
	Produced Direction = iota
	Consumed
)

const (
	// burst is how far a team may be ahead of its rate.
	burst = time.Second
	// maxPause is the same as for client quotas.
	maxPause = 10 * time.Minute
)

func rateOf(limits *meta.TeamLimits, d Direction) int64 {
	if d == Produced {
		return limits.ProducerRate
	}
	return limits.ConsumerRate
}

// bucket is a leaky bucket. The ledger has the team's real one. Each broker has a copy, which each answer corrects for
// the traffic of the other brokers, so no rate needs to be divided among them.
type bucket struct {
	backlog    float64 // in bytes
	at         time.Time
	unreported int64 // only in a copy
}

func (b *bucket) add(bytes, rate int64, now time.Time) {
	b.backlog = max(b.backlog-float64(rate)*max(now.Sub(b.at).Seconds(), 0), 0) + float64(bytes)
	b.at = now
}

// Rate returns the team's limit in bytes per second, or meta.NoLimit.
func (t *Team) Rate(d Direction) int64 { return rateOf(t.limits(), d) }

// Charge counts bytes against a rate, and returns how long the client must pause.
func (t *Team) Charge(d Direction, bytes int) time.Duration {
	rate := t.Rate(d)
	if rate == meta.NoLimit {
		return 0
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	b := &t.rates[d]
	b.add(int64(bytes), rate, time.Now())
	b.unreported += int64(bytes)
	seconds := min(b.backlog/float64(rate)-burst.Seconds(), maxPause.Seconds())
	return time.Duration(max(seconds, 0) * float64(time.Second))
}
