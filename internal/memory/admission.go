package memory

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/retry"
)

// This file lets the measured memory overrule the estimates, so that a buffer that no pool knows slows the broker down
// instead of killing it.

// Admission closes when the memory outside the pools takes closePercent of what the heap may use, and opens again below
// openPercent. The pools do not count: they empty while admission is closed, which would open it again.
const (
	closePercent = 85
	openPercent  = 75
)

// A client of a broker whose admission is closed waits for TricklePause after each Small bytes, or each larger write.
const (
	TricklePause = time.Second
	// writeBytes is what each write counts in addition to its size.
	writeBytes = 256
)

// ErrExhausted is the reason why a broker whose admission is closed refuses new state.
var ErrExhausted = errors.New("the broker is nearly out of memory, and accepts no new connections, channels, " +
	"consumers or temporary queues")

// Measurement is the real memory of one broker.
type Measurement struct {
	// Cycle is the number of the garbage collection that has found Live.
	Cycle uint64
	// Live is what the Go runtime uses, without garbage and free memory.
	Live int64
	// Outside is the part of the heap that the runtime cannot have, because sockets or other processes have taken it.
	Outside int64
}

// admission is the part of a Budget that follows the measurements.
type admission struct {
	closed      atomic.Bool
	refusals    atomic.Int64
	unpooled    atomic.Int64 // the live memory that is in no pool
	outside     atomic.Int64
	unexplained atomic.Int64 // the part of unpooled that State does not explain, plus outside

	mu       sync.Mutex // guards the fields below
	cycle    uint64
	pooled   int64    // at the previous measurement
	readings [2]int64 // the values for unpooled from the last two collections
}

// Observe opens or closes admission, and gives the next Resize the memory that no pool knows. It is called a few times
// a second.
func (b *Budget) Observe(m Measurement) {
	a := &b.admission
	a.mu.Lock()
	defer a.mu.Unlock()

	// The live memory is that of the last collection, so compare it only with what the pools held at about that time.
	pooled := b.pooled()
	if m.Cycle != a.cycle {
		a.cycle = m.Cycle
		a.readings = [2]int64{a.readings[1], max(m.Live-max(pooled, a.pooled), 0)}
		b.pressure.read(m.Live, max(pooled, a.pooled))
	}
	a.pooled = pooled

	// One reading can include the garbage of a burst, so two must agree. A rise applies at once, a fall slowly.
	unpooled := follow(&a.unpooled, min(a.readings[0], a.readings[1]))
	capacity := b.Heap() - follow(&a.outside, m.Outside)

	switch {
	case unpooled > capacity/100*closePercent:
		a.closed.Store(true)
	case unpooled < capacity/100*openPercent:
		a.closed.Store(false)
	}
	b.judgePressure()
}

// follow raises a level to a value, or lowers it by an eighth of the difference. It returns the new level.
func follow(level *atomic.Int64, value int64) int64 {
	next := value + max(level.Load()-value, 0)/8*7
	level.Store(next)
	return next
}

// pooled returns the bytes that the pools hold.
func (b *Budget) pooled() (sum int64) {
	for _, p := range b.Pools() {
		sum += p.Used()
		if p.writes {
			sum += p.aside.Load()
		}
	}
	return sum - b.Appends.Used() // An entry is part of its request.
}

// Unexplained returns the measured memory that no pool and no part of State explains. The pools have shrunk by as much.
func (b *Budget) Unexplained() int64 { return b.admission.unexplained.Load() }

// Closed reports whether admission is closed.
func (b *Budget) Closed() bool { return b.admission.closed.Load() }

// Strained reports whether the broker is held back by memory that may have become garbage, so that it should collect
// even if it allocates little.
func (b *Budget) Strained() bool {
	return b.Pressure() > Ample || b.pressure.unconfirmed.Load() || b.StoredLevel() > StoredFits ||
		b.Unexplained()-b.admission.outside.Load() > b.total()/4
}

// AdmitState returns ErrExhausted unless a client may create long-lived state, such as a connection or a consumer. It
// is cheap unless it refuses, and records the refusal for the client, whose name is that in the list of connections.
func (b *Budget) AdmitState(client string) error {
	if !b.Closed() {
		return nil
	}
	b.NoteRefusal(client)
	return ErrExhausted
}

// NoteRefusal records that a client was refused for lack of memory.
func (b *Budget) NoteRefusal(client string) {
	b.admission.refusals.Add(1)
	b.Holdups.Note(holdup.Holdup{Client: client, Reason: holdup.Refused})
}

// Refusals returns how often a client was refused for lack of memory.
func (b *Budget) Refusals() int64 { return b.admission.refusals.Load() }

// Trickle slows one client's writes while admission is closed. The zero value is ready for use by one goroutine.
//
// Each client has its own, and no wait is long, because acknowledgements and heartbeats can be behind a write.
type Trickle struct{ written int }

// Due counts a write, and reports whether the client must call Wait before it.
func (t *Trickle) Due(b *Budget, size int) bool {
	if !b.Closed() {
		return false
	}
	t.written += size + writeBytes
	return t.written >= Small
}

// Wait returns after TricklePause, or with the error of ctx.
func (t *Trickle) Wait(ctx context.Context) error {
	t.written = 0
	return retry.Sleep(ctx, TricklePause)
}
