package meta

import (
	"iter"
	"slices"
	"strings"
)

// Bindings is an immutable sorted set of bindings, stored in parts. A change copies only one part, so adding a binding
// takes microseconds however many the exchange has.
type Bindings struct {
	parts [][]*Binding // none is empty
	count int
}

// maxPart is the number of bindings at which a part is divided.
const maxPart = 512

// Len is the number of bindings.
func (s Bindings) Len() int { return s.count }

// All yields the bindings in order. Those with the same target are adjacent.
func (s Bindings) All() iter.Seq[*Binding] {
	return func(yield func(*Binding) bool) {
		for _, part := range s.parts {
			for _, b := range part {
				if !yield(b) {
					return
				}
			}
		}
	}
}

// find returns the position of b, or of the first binding after it. part may be len(s.parts).
func (s Bindings) find(b *Binding) (part, at int, found bool) {
	part, _ = slices.BinarySearchFunc(s.parts, b, func(p []*Binding, b *Binding) int { return compareBindings(p[len(p)-1], b) })
	if part == len(s.parts) {
		return part, 0, false
	}
	at, found = slices.BinarySearchFunc(s.parts[part], b, compareBindings)
	return part, at, found
}

// Has reports whether b is in the set.
func (s Bindings) Has(b *Binding) bool {
	_, _, found := s.find(b)
	return found
}

// with returns the set with b in it.
func (s Bindings) with(b *Binding) Bindings {
	part, at, found := s.find(b)
	if found {
		return s
	}
	if len(s.parts) == 0 {
		return Bindings{parts: [][]*Binding{{b}}, count: 1}
	}
	if part == len(s.parts) {
		part, at = part-1, len(s.parts[part-1])
	}
	longer := slices.Insert(slices.Clip(s.parts[part]), at, b)
	next := Bindings{parts: slices.Clone(s.parts), count: s.count + 1}
	next.parts[part] = longer
	if half := len(longer) / 2; len(longer) > maxPart {
		next.parts[part] = longer[:half:half]
		next.parts = slices.Insert(next.parts, part+1, longer[half:])
	}
	return next
}

// without removes a run of adjacent bindings. The run starts at the position of the argument from, and continues while
// the function remove returns true. without returns the remaining set and the removed bindings.
func (s Bindings) without(from *Binding, remove func(*Binding) bool) (rest Bindings, gone []*Binding) {
	part, at, _ := s.find(from)
	rest.parts = slices.Clone(s.parts[:part])
	for ; part < len(s.parts); part, at = part+1, 0 {
		p := s.parts[part]
		n := at
		for n < len(p) && remove(p[n]) {
			n++
		}
		gone = append(gone, p[at:n]...)
		switch {
		case n == at:
			rest.parts = append(rest.parts, p)
		case n-at < len(p):
			rest.parts = append(rest.parts, slices.Concat(p[:at], p[n:]))
		}
		if n < len(p) {
			rest.parts = append(rest.parts, s.parts[part+1:]...)
			break
		}
	}
	rest.count = s.count - len(gone)
	return rest, gone
}

// Changes returns the bindings that were added and removed since an older set. ok is false if there are more than limit
// changes. Parts that both sets share are not compared.
func (s Bindings) Changes(old Bindings, limit int) (added, removed []*Binding, ok bool) {
	shared := make(map[**Binding]int, len(old.parts)) // address of a part's first element -> its length
	for _, p := range old.parts {
		shared[&p[0]] = len(p)
	}
	var now, before []*Binding
	for _, p := range s.parts {
		if shared[&p[0]] == len(p) {
			delete(shared, &p[0])
		} else {
			now = append(now, p...)
		}
	}
	for _, p := range old.parts {
		if _, changed := shared[&p[0]]; changed {
			before = append(before, p...)
		}
	}
	for len(now)+len(before) > 0 {
		order := 0
		switch {
		case len(now) == 0:
			order = 1
		case len(before) == 0:
			order = -1
		case now[0] != before[0]:
			order = compareBindings(now[0], before[0])
		}
		if order < 0 {
			added = append(added, now[0])
		} else if order > 0 {
			removed = append(removed, before[0])
		}
		if order <= 0 {
			now = now[1:]
		}
		if order >= 0 {
			before = before[1:]
		}
		if len(added)+len(removed) > limit {
			return nil, nil, false
		}
	}
	return added, removed, true
}

// hasTarget reports whether one of the bindings has this target.
func (s Bindings) hasTarget(t target) bool {
	part, at, _ := s.find(t.first())
	return part < len(s.parts) && s.parts[part][at].target(t.exchange.VHost) == t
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
