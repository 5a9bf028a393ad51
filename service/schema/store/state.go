// Package store has the contents of the schema registry in memory, and converts between them and the records of its
// topic. It makes no decisions, and never parses a schema.
package store

import (
	"iter"
	"math"
	"strings"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/internal/persistent"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

const (
	// MaxBytes is the size of a State from which the registry accepts only deletions.
	MaxBytes = 256 << 20
	// MaxNumber is the highest ID and the highest version.
	MaxNumber = math.MaxInt32
)

// State is the result of a prefix of the topic. The zero value is empty. One goroutine applies records to a State and
// then publishes it. From then on it is immutable, and may be read and forked concurrently.
type State struct {
	// Bytes estimates the memory that the state needs.
	Bytes int64
	// Unreadable counts the skipped records.
	Unreadable int64
	// Lineage names the log in which Balsa last wrote, or is empty.
	Lineage string

	subjects  persistent.Set[*bySubject]
	ids       persistent.Set[*byID]
	guids     persistent.Set[*byGUID]
	offsets   persistent.Set[*byOffset]
	live      persistent.Set[*bySubject] // without the soft-deleted versions
	edges     persistent.Set[*edge]
	spellings persistent.Set[*spelling] // the keys with a value that differ from key.encode
	configs   persistent.Sorted[*Config]
	modes     persistent.Sorted[Mode]
	contexts  persistent.Sorted[bool]  // without the default context
	highest   persistent.Sorted[int32] // by context
	floor     int32                    // no context assigns an ID up to this one
}

// Fork returns a copy in constant time, to which further records can be applied.
func (s *State) Fork() *State {
	return &State{
		Bytes: s.Bytes, Unreadable: s.Unreadable, Lineage: s.Lineage, floor: s.floor,
		subjects: s.subjects.Fork(), ids: s.ids.Fork(), guids: s.guids.Fork(), offsets: s.offsets.Fork(),
		live: s.live.Fork(), edges: s.edges.Fork(), spellings: s.spellings.Fork(),
		configs: s.configs.Fork(), modes: s.modes.Fork(), contexts: s.contexts.Fork(), highest: s.highest.Fork(),
	}
}

// Len returns the number of versions, including the soft-deleted ones.
func (s *State) Len() int { return s.subjects.Len() }

// Version returns a version, which may be soft-deleted, or nil.
func (s *State) Version(subject Subject, number int32) *Version {
	return (*Version)(s.subjects.Get(&bySubject{Subject: subject, Number: number}))
}

func (s *State) bySubject(deleted bool) *persistent.Set[*bySubject] {
	if deleted {
		return &s.subjects
	}
	return &s.live
}

// Versions yields the versions of a subject, the latest first. With deleted, it includes the soft-deleted ones.
func (s *State) Versions(subject Subject, deleted bool) iter.Seq[*Version] {
	return s.versionsUpTo(subject, MaxNumber, deleted)
}

func (s *State) versionsUpTo(subject Subject, number int32, deleted bool) iter.Seq[*Version] {
	first := &bySubject{Subject: subject, Number: number}
	return scan(s.bySubject(deleted), first, func(v *Version) bool { return v.Subject == subject })
}

// Latest returns the first of Versions, or nil.
func (s *State) Latest(subject Subject, deleted bool) *Version {
	for v := range s.Versions(subject, deleted) {
		return v
	}
	return nil
}

// WithPrefix is like Versions for all subjects, in any context, whose names begin with a prefix.
func (s *State) WithPrefix(prefix string, deleted bool) iter.Seq[*Version] {
	first := &bySubject{Subject: Subject{Name: prefix}, Number: MaxNumber}
	return scan(s.bySubject(deleted), first, func(v *Version) bool { return strings.HasPrefix(v.Subject.Name, prefix) })
}

// Within yields all versions of a subject or of a context, including the soft-deleted ones.
func (s *State) Within(scope Subject) iter.Seq[*Version] {
	if scope.Name != "" {
		return s.Versions(scope, true)
	}
	return func(yield func(*Version) bool) {
		for v := range s.WithPrefix("", true) {
			if (scope.Context == Global || v.Subject.Context == scope.Context) && !yield(v) {
				return
			}
		}
	}
}

// Uses yields the versions with an ID or a GUID in all contexts, including the soft-deleted ones. A name that is not
// empty selects the subjects with that name, of which the one in the default context is the first.
func (s *State) Uses(ref frame.Ref, name string) iter.Seq[*Version] {
	first := &Version{ID: ref.ID, GUID: ref.GUID, Subject: Subject{Name: name}, Number: MaxNumber}
	named := func(v *Version) bool { return name == "" || v.Subject.Name == name }
	if ref.GUID != uuid.Nil {
		return scan(&s.guids, (*byGUID)(first), func(v *Version) bool { return v.GUID == ref.GUID && named(v) })
	}
	return scan(&s.ids, (*byID)(first), func(v *Version) bool { return v.ID == ref.ID && named(v) })
}

// Since yields the versions in the order of their records, from an offset on.
func (s *State) Since(offset int64) iter.Seq[*Version] {
	return scan(&s.offsets, &byOffset{Offset: offset}, func(*Version) bool { return true })
}

// Referrers yields the versions that refer directly to v, including the soft-deleted ones.
func (s *State) Referrers(v *Version) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		s.edges.EachFrom(&edge{v.Subject, v.Number, &Version{Number: MaxNumber}}, func(e *edge) bool {
			return e.subject == v.Subject && e.number == v.Number && yield(e.from)
		})
	}
}

// Config returns the configuration that is set on a subject or a context itself, or nil.
func (s *State) Config(subject Subject) *Config { return s.configs.Get(subject.String()) }

// Mode returns the mode that is set on a subject or a context itself, or the empty mode.
func (s *State) Mode(subject Subject) Mode { return s.modes.Get(subject.String()) }

// Contexts lists the contexts other than the default one, in order.
func (s *State) Contexts() (names []string) {
	for name := range s.contexts.All() {
		names = append(names, name)
	}
	return names
}

// KnowsContext reports whether a context is the default one, is listed, or has settings.
func (s *State) KnowsContext(context string) bool {
	scope := Subject{Context: context}
	return context == "" || s.contexts.Get(context) || s.Config(scope) != nil || s.Mode(scope) != ""
}

// HighestID returns the ID up to which a context must assign none.
func (s *State) HighestID(context string) int32 { return max(s.highest.Get(context), s.floor) }
