package replica

import "sync"

// Notes is what one part of the broker remembers about some replicas of a table. A replica without a note costs
// nothing, and no note outlives its replica. It is safe for concurrent use.
type Notes[T comparable] struct {
	release func(T) // may be nil

	mu        sync.Mutex // guards byReplica; it may be taken while Table.mu is held
	byReplica map[*Local]T
}

// NewNotes returns an empty set of notes. Unless release is nil, it is called with each note that is discarded because
// its replica has left the table, or because the table was closed. It must not block.
func NewNotes[T comparable](rs *Table, release func(T)) *Notes[T] {
	n := &Notes[T]{release: release, byReplica: map[*Local]T{}}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.notes = append(rs.notes, n)
	return n
}

// Get returns a replica's note, or the zero value.
func (n *Notes[T]) Get(r *Local) T {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.byReplica[r]
}

// Swap replaces a replica's note, and returns the previous one. The zero value stands for no note.
func (n *Notes[T]) Swap(r *Local, note T) (previous T) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var none T
	previous = n.byReplica[r]
	switch {
	case note == none:
		delete(n.byReplica, r)
	case !r.gone.Load():
		n.byReplica[r] = note
	case n.release != nil:
		n.release(note)
	}
	return previous
}

// Len returns the number of replicas that have a note.
func (n *Notes[T]) Len() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.byReplica)
}

func (n *Notes[T]) discard(r *Local) {
	var none T
	if note := n.Swap(r, none); note != none && n.release != nil {
		n.release(note)
	}
}

// discardNotesLocked discards the present and all later notes about a replica.
func (rs *Table) discardNotesLocked(r *Local) {
	r.gone.Store(true)
	for _, n := range rs.notes {
		n.discard(r)
	}
}
