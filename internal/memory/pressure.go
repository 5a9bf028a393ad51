package memory

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// This file decides from the measured memory whether a broker has room for more stored state, whatever its kind. The
// limits lie below the one that closes admission, so a broker that is full of state still serves its clients.

// Pressure says how much of a broker's memory is taken by what waiting does not free. Brokers send these values to each
// other. A request names the pressure from which it is refused.
type Pressure uint8

// The pressures.
const (
	Ample Pressure = iota
	// Short refuses new objects, such as a queue, a binding or a group.
	Short
	// Tight also refuses what existing objects grow by in ordinary use, such as a group's next member.
	Tight
)

const (
	// shortPercent and tightPercent are shares of the memory for state and buffers. What Short leaves is enough for a
	// second copy of the state, which a broker holds while it loads a snapshot.
	shortPercent = 40
	tightPercent = 70
	// easePercent is the part of a limit below which its pressure ends.
	easePercent = 90
	// reserveSteps is the least number of measurements for which a reservation counts.
	reserveSteps = 4
)

// ErrShort is the cause of each refusal of stored state.
var ErrShort = errors.New("has no memory for more stored state: delete what is not needed, or add memory " +
	"(balsa cluster status shows what takes it)")

// ShortOn returns the refusal for a broker that has no room. It wraps ErrShort.
func ShortOn(broker int32) error { return fmt.Errorf("broker %d %w", broker, ErrShort) }

// pressure is the part of a Budget that follows the stored state.
type pressure struct {
	level atomic.Uint32 // a Pressure
	// limited is the estimate of the state that has limits of its own: connections, awake replicas and ledgers.
	limited     atomic.Int64
	replicas    atomic.Int64
	state       atomic.Int64 // the measured memory that is compared with StateLimit
	unconfirmed atomic.Bool  // the next collection may change the pressure, or make room

	// admission.mu guards the fields below.
	readings [2]stateReading // of the last two collections
	// reserved is what Reserve has granted in the last two periods, the newer last. A period ends with the first
	// collection after reserveSteps measurements, because the state may be built in the background.
	reserved [2]int64
	steps    int  // the measurements in this period
	refused  bool // Reserve has refused, and collections must end the reservations
}

// stateReading is what one collection has found outside the buffers.
type stateReading struct {
	all   int64
	state int64 // without pressure.limited
}

// read records a collection. The pools count twice, because a buffer often has a copy that no pool knows, and load must
// not pass for state.
func (p *pressure) read(live, pooled int64) {
	all := max(live-2*pooled, 0)
	p.readings = [2]stateReading{p.readings[1], {all: all, state: max(all-p.limited.Load(), 0)}}
	if p.steps >= reserveSteps {
		p.reserved = [2]int64{p.reserved[1], 0}
		p.steps = 0
		p.refused = p.refused && p.reserved[0] > 0
	}
}

// Reserve reports whether the broker has room for state of an estimated size, and counts it until the measurements
// include it. It is for small requests that create much, of which a burst would outrun the measurements.
func (b *Budget) Reserve(bytes int64) bool {
	b.admission.mu.Lock()
	defer b.admission.mu.Unlock()
	p := &b.pressure
	if p.state.Load()+p.reserved[0]+p.reserved[1]+bytes > b.StateLimit() {
		p.refused = true
		return false
	}
	p.reserved[1] += bytes
	return true
}

// judgePressure compares the readings with the limits. The caller holds admission.mu.
func (b *Budget) judgePressure() {
	p, before := &b.pressure, b.Pressure()
	exceeds := func(bytes, limit int64, level Pressure) bool {
		if before >= level {
			limit = limit / 100 * easePercent
		}
		return bytes > limit
	}
	of := func(r stateReading) Pressure {
		switch {
		case exceeds(r.all, b.limitAt(tightPercent), Tight):
			return Tight
		case exceeds(r.state, b.StateLimit(), Short):
			return Short
		}
		return Ample
	}

	// One reading can include the garbage of a burst, so two must agree.
	previous, last := of(p.readings[0]), of(p.readings[1])
	level := min(previous, last)
	if b.Closed() {
		level = Tight
	}
	p.level.Store(uint32(level))
	p.unconfirmed.Store(last > level || p.refused)
	p.steps++
	p.state.Store(min(p.readings[0].state, p.readings[1].state))
}

// limitAt returns the memory of an empty broker, plus a share of what is left for state and buffers.
func (b *Budget) limitAt(percent int64) int64 {
	return b.Heap() - b.total() + (b.total()-b.admission.outside.Load())/100*percent
}

// Pressure returns how much room this broker has for stored state.
func (b *Budget) Pressure() Pressure { return Pressure(b.pressure.level.Load()) }

// StateBytes returns the measured memory without buffers, connections, awake replicas and ledgers.
func (b *Budget) StateBytes() int64 { return b.pressure.state.Load() }

// StateLimit returns the value of StateBytes above which the pressure is Short.
func (b *Budget) StateLimit() int64 { return b.limitAt(shortPercent) }

// ManyReplicas reports whether the broker's replicas would take much of its memory if all had been written.
func (b *Budget) ManyReplicas() bool {
	return b.pressure.replicas.Load()*sleepingReplicaBytes > b.total()/4
}

// UnwrittenReplicas returns how many replicas may be loaded only because consumers wait for their first record.
func (b *Budget) UnwrittenReplicas() int { return int(b.total() / 16 / unwrittenReplicaBytes) }
