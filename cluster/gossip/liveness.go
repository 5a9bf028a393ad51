package gossip

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Liveness tracks which brokers are alive. A broker is down if it refuses connections. It is also down if gossip
// considers it failed and it has sent no ping for a while. Neither of these two signs is enough alone: a slow broker
// may fail in gossip but still send pings, and a broker that is cut off only from this broker is still alive in gossip.
type Liveness struct {
	self    int32
	silence time.Duration
	alive   atomic.Pointer[map[int32]bool]

	mu       sync.Mutex // guards refused, quiet and lost
	refused  map[int32]bool
	quiet    map[int32]time.Duration // time since the last contact, excluding pauses of this process
	lost     map[int32]time.Time     // when each formerly live broker went down
	gossip   func() map[int32]Member
	onChange func(node int32, alive bool)
}

func NewLiveness(self int32, silence time.Duration, gossip func() map[int32]Member, onChange func(int32, bool)) *Liveness {
	l := &Liveness{
		self: self, silence: silence, refused: make(map[int32]bool), quiet: make(map[int32]time.Duration),
		lost: make(map[int32]time.Time), gossip: gossip, onChange: onChange,
	}
	l.alive.Store(&map[int32]bool{self: true})
	return l
}

// IsAlive reports whether a broker is alive. It takes no lock.
func (l *Liveness) IsAlive(node int32) bool { return (*l.alive.Load())[node] }

// DownSince returns when a broker that was alive before went down.
func (l *Liveness) DownSince(node int32) (at time.Time, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, known = l.lost[node]
	return at, known
}

// Peers lists the brokers that are alive, without this one.
func (l *Liveness) Peers() []int32 {
	return slices.DeleteFunc(l.List(), func(id int32) bool { return id == l.self })
}

// List returns the live brokers, including this one.
func (l *Liveness) List() []int32 {
	return slices.Collect(maps.Keys(*l.alive.Load()))
}

// Silent reports whether a broker has stopped sending pings but has not been declared down yet. This is the earliest
// sign of failure. It is used to avoid sending a client back to a broker that the client has just given up on. If the
// pings stay away but the broker is not declared down, only its link to this broker has failed, and Silent returns
// false again.
func (l *Liveness) Silent(node int32) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	quiet := l.quiet[node]
	return quiet >= l.silence*2/3 && quiet <= 3*l.silence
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
	if !l.IsAlive(node) {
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
	next := map[int32]bool{l.self: true}
	for id, m := range known {
		if m.Alive && !l.refused[id] {
			next[id] = true
		}
	}
	for id, quiet := range l.quiet {
		if quiet <= l.silence && !l.refused[id] {
			next[id] = true
		}
	}
	prev := *l.alive.Load()
	same := maps.Equal(prev, next)
	if !same {
		l.alive.Store(&next)
		now := time.Now()
		for id := range prev {
			if !next[id] {
				l.lost[id] = now
			}
		}
		for id := range next {
			delete(l.lost, id)
		}
	}
	l.mu.Unlock()
	if same {
		return
	}
	for id := range prev {
		if !next[id] {
			l.onChange(id, false)
		}
	}
	for id := range next {
		if !prev[id] {
			l.onChange(id, true)
		}
	}
}
