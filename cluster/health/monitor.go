// Package health finds the brokers that are alive but do not work (docs/design/liveness.md).
package health

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
)

// State is what this broker knows about the health of a broker.
type State uint8

const (
	Unknown     State = iota // the broker was discovered a moment ago, and has shown nothing yet
	Working                  // none of the following applies
	Lagging                  // it does not apply the metadata
	Hung                     // its disk does not complete a sync
	Unreachable              // it sends no pings, or accepts no connection
)

func (s State) String() string {
	return [...]string{"unknown", "working", "its metadata lags", "its disk hangs", "its cluster port is unreachable"}[s]
}

// Sick reports whether the broker is known not to work.
func (s State) Sick() bool { return s > Working }

// Replicates reports whether the broker's existing replicas may be able to vote and to store entries.
func (s State) Replicates() bool { return s != Hung && s != Unreachable }

// Options configures a Monitor. All fields are required.
type Options struct {
	Self int32
	// Unheard is how long a broker may be without pings or without a connection. Stall is how long its metadata may lag.
	Unheard, Stall time.Duration
	// OnChange is called without a lock, possibly concurrently. It must not block.
	OnChange func(node int32, from, to State)
}

// Monitor derives the state of each broker, including this one, from pings and connections. It measures time in ticks,
// so that a process that was paused does not blame the others. It is safe for concurrent use.
type Monitor struct {
	o      Options
	states atomic.Pointer[map[int32]State]

	mu      sync.Mutex // guards brokers, and orders the writes of states
	brokers map[int32]*evidence
}

// evidence is what one broker has shown.
type evidence struct {
	heard, connected  bool // whether there has ever been a ping, and a connection to the broker
	linked            bool // whether there is a connection now
	unheard, unlinked time.Duration
	report            *Report // nil for an older broker

	// The broker has needed the duration behind to reach the metadata version wanted. The version stays fixed until then,
	// because even a healthy broker never has the newest one while the metadata keeps changing.
	wanted uint64
	behind time.Duration
}

// NewMonitor returns a monitor for which only this broker works.
func NewMonitor(o Options) *Monitor {
	m := &Monitor{o: o, brokers: map[int32]*evidence{o.Self: {heard: true, connected: true, linked: true}}}
	m.states.Store(&map[int32]State{o.Self: Working})
	return m
}

// State returns the state of a broker. It takes no lock.
func (m *Monitor) State(node int32) State { return (*m.states.Load())[node] }

// Stalled reports whether a broker has said in its last report that its disk is stalled.
func (m *Monitor) Stalled(node int32) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.brokers[node]
	return e != nil && e.report != nil && e.report.Stalled
}

// Stored returns how much room for stored state a broker has had at its last report.
func (m *Monitor) Stored(node int32) memory.StoredLevel {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.brokers[node]; e != nil && e.report != nil {
		return e.report.Stored
	}
	return memory.StoredFits
}

// Pressure returns the pressure on a broker's memory at its last report.
func (m *Monitor) Pressure(node int32) memory.Pressure {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.brokers[node]; e != nil && e.report != nil {
		return e.report.Pressure
	}
	return memory.Ample
}

// Pinged records a broker's ping. The report is nil if the ping has none.
func (m *Monitor) Pinged(node int32, report *Report) {
	m.update(func() { m.evidenceOf(node).pinged(report) })
}

// Linked records that the connection to a broker was established or lost.
func (m *Monitor) Linked(node int32, up bool) {
	m.update(func() {
		e := m.evidenceOf(node)
		e.linked = up
		if up {
			e.connected, e.unlinked = true, 0
		}
	})
}

// Tick records that an interval has passed, in which this broker has pinged the given peers with its own report.
func (m *Monitor) Tick(interval time.Duration, peers []int32, own Report) {
	m.update(func() {
		newest := own.Version
		for _, node := range peers {
			e := m.evidenceOf(node)
			e.unheard += interval
			if !e.linked {
				e.unlinked += interval
			}
			if e.report != nil && e.unheard <= m.o.Unheard {
				newest = max(newest, e.report.Version)
			}
		}
		m.brokers[m.o.Self].pinged(&own)
		for _, e := range m.brokers {
			e.behind += interval
			e.wanted = min(e.wanted, newest) // the only broker with a newer version may have stopped
			if e.caughtUp() {
				e.wanted, e.behind = newest, 0
			}
		}
	})
}

func (m *Monitor) evidenceOf(node int32) *evidence {
	if m.brokers[node] == nil {
		m.brokers[node] = &evidence{}
	}
	return m.brokers[node]
}

func (e *evidence) pinged(report *Report) { e.heard, e.unheard, e.report = true, 0, report }

func (e *evidence) caughtUp() bool { return e.report == nil || e.report.Version >= e.wanted }

func (m *Monitor) judge(e *evidence) State {
	switch {
	case max(e.unheard, e.unlinked) > m.o.Unheard:
		return Unreachable
	case e.report != nil && e.report.Hung:
		return Hung
	case !e.caughtUp() && e.behind > m.o.Stall:
		return Lagging
	case e.heard && e.connected:
		return Working
	}
	return Unknown
}

// update calls record with the lock held, and then publishes the states that have changed.
func (m *Monitor) update(record func()) {
	m.mu.Lock()
	record()
	before := *m.states.Load()
	changed := map[int32]State{}
	for node, e := range m.brokers {
		if s := m.judge(e); s != before[node] {
			changed[node] = s
		}
	}
	if len(changed) > 0 {
		next := maps.Clone(before)
		maps.Copy(next, changed)
		m.states.Store(&next)
	}
	m.mu.Unlock()
	for node, s := range changed {
		m.o.OnChange(node, before[node], s)
	}
}
