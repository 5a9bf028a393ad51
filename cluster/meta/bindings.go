package meta

import (
	"iter"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// Bindings is an immutable sorted set of bindings. A change takes microseconds however many the exchange has.
type Bindings struct {
	set     persistent.Set[*Binding]
	journal persistent.Journal[*Binding]
}

// Len is the number of bindings.
func (s *Bindings) Len() int { return s.set.Len() }

// All yields the bindings in order. Those with the same target are adjacent.
func (s *Bindings) All() iter.Seq[*Binding] { return s.set.Each }

// From is like All, but starts at the position of b.
func (s *Bindings) From(b *Binding) iter.Seq[*Binding] {
	return func(yield func(*Binding) bool) { s.set.EachFrom(b, yield) }
}

// Has reports whether b is in the set.
func (s *Bindings) Has(b *Binding) bool { return s.set.Get(b) != nil }

// fork returns a copy that may be changed.
func (s *Bindings) fork() Bindings { return Bindings{s.set.Fork(), s.journal} }

// add adds a binding that is not in the set. The set must not have been published.
func (s *Bindings) add(b *Binding) {
	s.set.Add(b)
	s.record(b)
}

// record notes a change in the journal. The journal keeps removed bindings in memory, so it is short for a small set,
// which is cheap to read again.
func (s *Bindings) record(b *Binding) {
	s.journal = s.journal.With(b, min(max(s.Len(), 16), maxJournal))
}

// with returns the set with b in it.
func (s *Bindings) with(b *Binding) Bindings {
	if s.Has(b) {
		return *s
	}
	next := s.fork()
	next.add(b)
	return next
}

// without removes a run of adjacent bindings. The run starts at the position of the argument from, and continues while
// the function remove returns true. without returns the remaining set and the removed bindings.
func (s *Bindings) without(from *Binding, remove func(*Binding) bool) (rest Bindings, gone []*Binding) {
	rest = s.fork()
	s.set.EachFrom(from, func(b *Binding) bool {
		if !remove(b) {
			return false
		}
		rest.set.Delete(b)
		rest.record(b)
		gone = append(gone, b)
		return true
	})
	return rest, gone
}

// Changes returns the bindings that were added and removed since an older version of the set. Bindings are compared by
// pointer, so a binding that was removed and added again is in both lists. ok is false if old is empty, is too far back
// or is not an earlier version.
func (s *Bindings) Changes(old *Bindings) (added, removed []*Binding, ok bool) {
	touched, ok := s.journal.Since(old.journal)
	for _, b := range touched {
		switch was, is := old.set.Get(b) == b, s.set.Get(b) == b; {
		case is && !was:
			added = append(added, b)
		case was && !is:
			removed = append(removed, b)
		}
	}
	return added, removed, ok
}

// hasTarget reports whether one of the bindings has this target.
func (s *Bindings) hasTarget(t target) (has bool) {
	s.set.EachFrom(t.first(), func(b *Binding) bool {
		has = b.target(t.exchange.VHost) == t
		return false
	})
	return has
}

// Before reports whether b sorts before o. The order is the same on all brokers.
func (b *Binding) Before(o *Binding) bool { return compareBindings(b, o) < 0 }

func compareBindings(a, b *Binding) int {
	if c := strings.Compare(a.Exchange, b.Exchange); c != 0 {
		return c
	}
	if c := slices.Compare(a.Topic[:], b.Topic[:]); c != 0 {
		return c
	}
	if c := strings.Compare(a.Key, b.Key); c != 0 {
		return c
	}
	return strings.Compare(a.Arguments, b.Arguments)
}

// target is the destination of a binding: an exchange with its vhost, or a topic.
type target struct {
	exchange QueueName
	topic    TopicID
}

func (b *Binding) target(vhost string) target {
	if b.Exchange != "" {
		return target{exchange: QueueName{vhost, b.Exchange}}
	}
	return target{topic: b.Topic}
}

// first returns a search key that sorts immediately before all bindings to the target.
func (t target) first() *Binding { return &Binding{Exchange: t.exchange.Name, Topic: t.topic} }
