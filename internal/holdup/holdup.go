// Package holdup records which queues and clients a broker is holding back, and why, so that an operator can see the
// owner of a trouble. The paths that wait report here, and nothing here affects them.
package holdup

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// Notable is how long a wait must last before it is listed. Shorter waits are ordinary back-pressure.
	Notable = time.Second
	// noteTime is how long a refusal stays listed after it has last happened.
	noteTime = 10 * time.Second
	// maxNotes bounds the refusals that a board remembers. Further ones are dropped.
	maxNotes = 10_000
)

// Reason says why a queue or client is held back. The values appear in JSON and in metrics, so they never change.
type Reason string

// The reasons.
const (
	NoLeader   Reason = "no_leader"   // writes wait for a partition that has no leader
	NotInSync  Reason = "not_in_sync" // writes wait for min.insync.replicas, or are refused for it
	DiskFull   Reason = "disk_full"   // writes wait for a full disk, or are refused for it
	NotStored  Reason = "not_stored"  // the leader does not answer, or does not commit
	Memory     Reason = "memory"      // the owner has used its share of the broker's memory
	NotReading Reason = "not_reading" // the client does not read its socket, or keeps its window closed
	Refused    Reason = "refused"     // the broker has no memory for more connections, consumers or stored state

	NotForwarded Reason = "not_forwarded" // a dead-lettered or forwarded message waits for its target
	StateFull    Reason = "state_full"    // the broker refuses new stored state, from whichever client
)

// Reasons lists all reasons.
func Reasons() []Reason {
	return []Reason{NoLeader, NotInSync, DiskFull, NotStored, NotForwarded, Memory, NotReading, Refused, StateFull}
}

// Holdup names what is held back. At least one of Queue and Client is set, except for StateFull.
type Holdup struct {
	VHost  string // empty for a plain topic
	Queue  string // a queue, stream or topic
	Client string // the connection's name, as in the list of connections
	Reason Reason
}

// Entry is a holdup that lasts.
type Entry struct {
	Holdup
	Since time.Time
}

// Board has the holdups of one broker. Its zero value is ready, and its methods are safe for concurrent use. They take
// a lock that all clients share, so they belong on paths that wait or fail.
type Board struct {
	mu      sync.Mutex // guards the fields below
	waits   map[*Entry]struct{}
	notes   map[Holdup]period
	sources []func() []Entry
}

// period is the first and the last time of a series of refusals.
type period struct{ first, last time.Time }

// Begin records a wait, which lasts until the caller calls end.
func (b *Board) Begin(h Holdup) (end func()) {
	e := &Entry{Holdup: h, Since: time.Now()}

	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waits == nil {
		b.waits = map[*Entry]struct{}{}
	}
	b.waits[e] = struct{}{}

	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.waits, e)
	}
}

// Note records a refusal. It is listed at once, and for some seconds after its last repetition.
func (b *Board) Note(h Holdup) {
	now := time.Now()

	b.mu.Lock()
	defer b.mu.Unlock()
	p, known := b.notes[h]
	if !known && len(b.notes) >= maxNotes {
		return
	}
	if now.Sub(p.last) > noteTime {
		p.first = now
	}
	p.last = now

	if b.notes == nil {
		b.notes = map[Holdup]period{}
		time.AfterFunc(noteTime, b.expire)
	}
	b.notes[h] = p
}

// expire forgets old refusals. It repeats itself while any are left.
func (b *Board) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.notes, func(_ Holdup, p period) bool { return time.Since(p.last) >= noteTime })
	if len(b.notes) == 0 {
		b.notes = nil
		return
	}
	time.AfterFunc(noteTime, b.expire)
}

// AddSource adds a function that returns further waits, for a part that already knows when its waits began.
func (b *Board) AddSource(source func() []Entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sources = append(b.sources, source)
}

// List returns the notable holdups, each once, the oldest first.
func (b *Board) List() []Entry {
	var waits, list []Entry

	b.mu.Lock()
	for e := range b.waits {
		waits = append(waits, *e)
	}
	for h, p := range b.notes {
		if time.Since(p.last) < noteTime {
			list = append(list, Entry{Holdup: h, Since: p.first})
		}
	}
	sources := b.sources
	b.mu.Unlock()

	// The sources take their own locks, under which they may report to the board.
	for _, source := range sources {
		waits = append(waits, source()...)
	}
	list = append(list, slices.DeleteFunc(waits, func(e Entry) bool { return time.Since(e.Since) < Notable })...)

	slices.SortFunc(list, func(x, y Entry) int {
		return cmp.Or(x.Since.Compare(y.Since), cmp.Compare(x.Queue, y.Queue), cmp.Compare(x.Client, y.Client))
	})
	seen := map[Holdup]bool{}
	return slices.DeleteFunc(list, func(e Entry) bool {
		repeated := seen[e.Holdup]
		seen[e.Holdup] = true
		return repeated
	})
}
