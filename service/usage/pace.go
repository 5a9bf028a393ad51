package usage

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

// This file divides a saturated broker among the teams that use it. Go's scheduler divides the CPU among goroutines, so
// a team would otherwise get a share for each of its connections.

const (
	// paceEvery is the interval at which the level is adjusted.
	paceEvery = 100 * time.Millisecond
	// A broker is crowded once its goroutines wait for a CPU for crowdedWait on average. The level then aims at
	// calmWait, which is about what a few connections at full speed cause.
	crowdedWait, calmWait = 300 * time.Microsecond, 70 * time.Microsecond
	// rivalFor is how long after its last message a team still counts as using the broker.
	rivalFor = time.Second
	// minLevel is the load, in bytes per second, below which no team is slowed.
	minLevel = 4 << 20
	// maxPace is below the time after which some protocols refuse a request instead of delaying it.
	maxPace = 900 * time.Millisecond
	// paceQuantum is the load after which a connection reports to its team. One that writes little rarely pauses.
	paceQuantum = 16 << 10
)

// The load of a write is its size plus one of these, which is about as many bytes as cost the same CPU time.
const (
	MessageLoad = 512
	RequestLoad = 8 << 10
)

// A level is the highest load that any one team may put on a broker. The zero value sets no bound.
type level struct {
	rate  float64 // in bytes per second
	floor float64
}

// adjust follows the highest and the lowest load among the teams that use the broker. They are equal if there is one.
func (l *level) adjust(wait time.Duration, highest, lowest float64) {
	// A team is not slowed for the sake of one that has nearly as much.
	even := max(1.25*lowest, minLevel)
	switch {
	case highest == lowest || highest < l.rate/2:
		*l = level{}
	case wait < calmWait:
		l.rate *= 1.05
	case l.rate > 0:
		l.rate = max(0.8*l.rate, l.floor, even)
	case wait > crowdedWait && highest > even:
		// The CPU may be short for another reason, so the team keeps a quarter whatever happens.
		l.floor = highest / 4
		l.rate = max(highest/2, even)
	}
}

// pacer is the state of paceLoop.
type pacer struct {
	loaded chan struct{} // signals that a connection has reported a load
	level  atomic.Int64  // in bytes per second, or 0
}

// teamLoad is what one team asks of this broker.
type teamLoad struct {
	total  atomic.Int64
	active atomic.Bool  // it has had traffic since paceLoop looked
	paused atomic.Int64 // the sum of all pauses, in nanoseconds
	bucket bucket       // guarded by Team.mu

	// Only paceLoop uses these fields.
	seen     int64
	rate     float64 // a moving average, in bytes per second
	activeAt time.Time
}

func (l *teamLoad) markActive() {
	if !l.active.Load() {
		l.active.Store(true)
	}
}

// A Pace delays the writes of one connection while its team crowds out others. The zero value is ready, and its methods
// may be called concurrently.
type Pace struct {
	unreported atomic.Int64
	until      atomic.Pointer[time.Time] // nil unless the last report has caused a pause
}

// Charge counts the load of a write, and returns how long the connection must pause.
func (p *Pace) Charge(t *Team, load int) time.Duration {
	if !t.isMeasured() {
		return 0
	}
	t.load.markActive()
	if p.unreported.Add(int64(load)) < paceQuantum {
		return 0
	}

	pause := t.reportLoad(p.unreported.Swap(0))
	if pause > 0 {
		p.until.Store(new(time.Now().Add(pause)))
	} else if p.until.Load() != nil {
		p.until.Store(nil)
	}
	return pause
}

// Pause returns what is left of the last pause.
func (p *Pace) Pause() time.Duration {
	if until := p.until.Load(); until != nil {
		return max(time.Until(*until), 0)
	}
	return 0
}

// MayPause reports whether the broker slows any team at present.
func (t *Team) MayPause() bool { return t != nil && t.s.pacer.level.Load() > 0 }

func (t *Team) reportLoad(load int64) time.Duration {
	t.load.total.Add(load)
	rate := t.s.pacer.level.Load()
	if rate == 0 {
		work.Signal(t.s.pacer.loaded)
		return 0
	}

	// The bucket has a bottom, because a debt that pauses cannot repay would outlast the crowding.
	t.mu.Lock()
	defer t.mu.Unlock()
	b := &t.load.bucket
	b.add(load, rate, time.Now())
	b.backlog = min(b.backlog, float64(rate)*(maxPace+paceEvery).Seconds())
	pause := max(time.Duration(b.backlog/float64(rate)*float64(time.Second))-paceEvery, 0)
	t.load.paused.Add(int64(pause))
	return pause
}

// paceLoop sleeps while no team writes much.
func (s *Service) paceLoop(ctx context.Context) {
	var l level
	for s.o.CPUWait != nil {
		if l.rate == 0 {
			select {
			case <-s.pacer.loaded:
			case <-ctx.Done():
				return
			}
		}

		// Observe one interval.
		began := time.Now()
		s.o.CPUWait()
		for _, t := range s.allTeams() {
			t.load.seen = t.load.total.Load()
		}
		if retry.Sleep(ctx, paceEvery) != nil {
			return
		}

		highest, lowest := s.loadsSince(began)
		l.adjust(s.o.CPUWait(), highest, lowest)
		s.pacer.level.Store(int64(l.rate))
	}
}

// loadsSince returns the highest and the lowest load among the teams that use the broker.
func (s *Service) loadsSince(began time.Time) (highest, lowest float64) {
	now := time.Now()
	lowest = math.Inf(1)
	for _, t := range s.allTeams() {
		l := &t.load
		if l.active.Swap(false) {
			l.activeAt = now
		}
		l.rate += (float64(l.total.Load()-l.seen)/now.Sub(began).Seconds() - l.rate) / 4
		if now.Sub(l.activeAt) < rivalFor {
			highest, lowest = max(highest, l.rate), min(lowest, l.rate)
		}
	}
	return highest, min(lowest, highest)
}
