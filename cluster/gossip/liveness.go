package gossip

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/health"
)

// Liveness tracks which brokers are alive. A broker is down if it refuses connections. It is also down if gossip
// considers it failed and it has sent no ping for a while. Neither of these two signs is enough alone: a slow broker
// may fail in gossip but still send pings, and a broker that is cut off only from this broker is still alive in gossip.
type Liveness struct {
	self    int32
	silence time.Duration
	brokers atomic.Pointer[map[int32]health.Presence] // those that are or were alive

	mu       sync.Mutex // guards refused and quiet, and orders the writes of brokers
	refused  map[int32]bool
	quiet    map[int32]time.Duration // time since the last contact, excluding pauses of this process
	gossip   func() map[int32]Member
	onChange func(node int32, alive bool)
}

func NewLiveness(self int32, silence time.Duration, gossip func() map[int32]Member, onChange func(int32, bool)) *Liveness {
	l := &Liveness{
		self: self, silence: silence, refused: make(map[int32]bool), quiet: make(map[int32]time.Duration),
		gossip: gossip, onChange: onChange,
	}
	l.brokers.Store(&map[int32]health.Presence{self: {Alive: true}})
	return l
}

// IsAlive reports whether a broker is alive. It takes no lock.
func (l *Liveness) IsAlive(node int32) bool { return l.Presence(node).Alive }

// Presence describes a broker. It takes no lock.
func (l *Liveness) Presence(node int32) health.Presence { return (*l.brokers.Load())[node] }

// Peers lists the brokers that are alive, without this one.
func (l *Liveness) Peers() []int32 {
	return slices.DeleteFunc(l.List(), func(id int32) bool { return id == l.self })
}

// List returns the live brokers, including this one.
func (l *Liveness) List() []int32 {
	brokers := *l.brokers.Load()
	return slices.DeleteFunc(slices.Collect(maps.Keys(brokers)), func(id int32) bool { return !brokers[id].Alive })
}

// Tick adds the ping interval, given as the argument every, to each broker's time since the last contact. It is called
// once per interval.
func (l *Liveness) Tick(every time.Duration) {
	l.mu.Lock()
	for id := range l.quiet {
		l.quiet[id] += every
	}
	l.mu.Unlock()
	l.Update()
}

func (l *Liveness) RecordContact(node int32) {
	l.mu.Lock()
	l.quiet[node] = 0
	l.mu.Unlock()
	if p := l.Presence(node); !p.Alive || p.Silent {
		l.Update()
	}
}

func (l *Liveness) SetRefused(node int32, refused bool) {
	l.mu.Lock()
	if refused {
		l.refused[node] = true
		delete(l.quiet, node)
	} else {
		delete(l.refused, node)
		l.quiet[node] = 0
	}
	l.mu.Unlock()
	l.Update()
}

// Update finds out which brokers are alive, and reports changes.
func (l *Liveness) Update() {
	l.mu.Lock()
	known := l.gossip() // under the lock, so that a later update never uses older data
	next := map[int32]health.Presence{l.self: {Alive: true}}
	for id, m := range known {
		if m.Alive && !l.refused[id] {
			next[id] = health.Presence{Alive: true}
		}
	}
	for id, quiet := range l.quiet {
		if next[id].Alive || (quiet <= l.silence && !l.refused[id]) {
			next[id] = health.Presence{Alive: true, Silent: quiet >= l.silence*2/3 && quiet <= 3*l.silence}
		}
	}
	prev, now := *l.brokers.Load(), time.Now()
	for id, was := range prev {
		if !next[id].Alive {
			next[id] = health.Presence{DownSince: cmp.Or(was.DownSince, now)}
		}
	}
	l.brokers.Store(&next)
	l.mu.Unlock()
	for _, alive := range []bool{false, true} { // losses come first
		for id, p := range next {
			if p.Alive == alive && prev[id].Alive != alive {
				l.onChange(id, alive)
			}
		}
	}
}
