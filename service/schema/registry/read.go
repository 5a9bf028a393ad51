package registry

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// Latest stands for the number of a subject's latest version.
const Latest = -1

// AnyContext selects all contexts in a Filter.
const AnyContext = "*"

// Filter selects versions.
type Filter struct {
	Prefix      store.Subject
	Deleted     bool // include the soft-deleted versions
	DeletedOnly bool // omit the others
	LatestOnly  bool
}

// List returns the versions that the client may read, ordered by qualified subject and number.
func (s *Session) List(f Filter) []*store.Version {
	var list []*store.Version
	var subject store.Subject
	var selected bool
	for v := range s.State.WithPrefix(f.Prefix.Name, f.Deleted || f.DeletedOnly) {
		if v.Subject != subject {
			subject = v.Subject
			selected = (f.Prefix.Context == AnyContext || f.Prefix.Context == subject.Context) && s.sees(subject) &&
				(!f.DeletedOnly || s.State.Latest(subject, false) == nil)
		}
		if selected {
			list = append(list, v)
			selected = !f.LatestOnly
		}
	}
	slices.SortFunc(list, func(a, b *store.Version) int {
		if a.Subject.Context != b.Subject.Context {
			return strings.Compare(a.Subject.String(), b.Subject.String())
		}
		return cmp.Or(strings.Compare(a.Subject.Name, b.Subject.Name), cmp.Compare(a.Number, b.Number))
	})
	return list
}

// Contexts lists the default context, and those in which the client may read a subject.
func (s *Session) Contexts() []string {
	names := s.State.Contexts()
	if len(names) > 0 && !s.permits(s.onHome(opRead)) {
		visible := map[string]bool{}
		for _, v := range s.List(Filter{Prefix: store.Subject{Context: AnyContext}, Deleted: true, LatestOnly: true}) {
			visible[v.Subject.Context] = true
		}
		names = slices.DeleteFunc(names, func(name string) bool { return !visible[name] })
	}
	return append([]string{"."}, names...)
}

// Versions returns the versions of a subject, the oldest first.
func (s *Session) Versions(subject store.Subject, deleted bool) ([]*store.Version, error) {
	if err := s.Require(s.on(opRead, subject)); err != nil {
		return nil, err
	}
	list := s.oldestFirst(subject, deleted)
	if len(list) == 0 {
		return nil, noSubject(subject)
	}
	return list, nil
}

func (s *Session) oldestFirst(subject store.Subject, deleted bool) []*store.Version {
	list := slices.Collect(s.State.Versions(subject, deleted))
	slices.Reverse(list)
	return list
}

func noSubject(subject store.Subject) error {
	return SubjectNotFound.Errorf("Subject '%s' not found.", subject)
}

// Version returns a version of a subject. A client may also read the references of the schemas that it may read.
func (s *Session) Version(subject store.Subject, number int32, deleted bool) (*store.Version, error) {
	v, err := s.version(subject, number, deleted)
	if err == nil && number != Latest && !s.sees(subject) && s.needs(v, map[*store.Version]bool{}) {
		return v, nil
	}
	if denied := s.Require(s.on(opRead, subject)); denied != nil {
		return nil, denied
	}
	return v, err
}

func (s *Session) version(subject store.Subject, number int32, deleted bool) (*store.Version, error) {
	v := s.State.Latest(subject, deleted)
	if v == nil {
		return nil, noSubject(subject)
	}
	if number == Latest {
		return v, nil
	}
	v = s.State.Version(subject, number)
	if v == nil || (v.Deleted && !deleted) {
		return nil, VersionNotFound.Errorf("Version %d of subject '%s' not found.", number, subject)
	}
	return v, nil
}

// WithProperties returns the latest version of a subject whose metadata has the given properties.
func (s *Session) WithProperties(subject store.Subject, want map[string]string, deleted bool) (*store.Version, error) {
	if _, err := s.Version(subject, Latest, deleted); err != nil {
		return nil, err
	}
versions:
	for v := range s.State.Versions(subject, deleted) {
		m, _ := v.Metadata.Metadata() // unreadable metadata has no properties
		for name, value := range want {
			if have, ok := m.Properties[name]; !ok || string(have) != value {
				continue versions
			}
		}
		return v, nil
	}
	return nil, SchemaNotFound.Errorf("No version of subject '%s' has these properties.", subject)
}

// Referrers returns the sorted IDs of the schemas that refer to a version, as far as the client may read them.
func (s *Session) Referrers(v *store.Version) (ids []int32) {
	for referrer := range s.State.Referrers(v) {
		if !referrer.Deleted && s.sees(referrer.Subject) {
			ids = append(ids, referrer.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// uses yields the versions with a GUID, or with an ID in one context.
func (s *Session) uses(ref frame.Ref, context string) iter.Seq[*store.Version] {
	return func(yield func(*store.Version) bool) {
		for v := range s.State.Uses(ref, "") {
			if (ref.GUID != uuid.Nil || v.Subject.Context == context) && !yield(v) {
				return
			}
		}
	}
}

// Readable returns a version with an ID or a GUID that the client may read, or nil. The hint gives the context of an ID.
// If the hint is a subject of the default context that lacks the ID, its namesake in another context takes precedence.
func (s *Session) Readable(ref frame.Ref, hint store.Subject) *store.Version {
	context := hint.Context
	if hint.Name != "" {
		for v := range s.State.Uses(ref, hint.Name) {
			if hint.Context != "" && v.Subject != hint {
				continue
			}
			if s.sees(v.Subject) {
				return v
			}
			context = v.Subject.Context
			break
		}
	}
	visited := map[*store.Version]bool{}
	for v := range s.uses(ref, context) {
		if s.sees(v.Subject) || s.needs(v, visited) {
			return v
		}
	}
	return nil
}

// Schema is like Readable, but says why there is no such version.
func (s *Session) Schema(ref frame.Ref, hint store.Subject) (*store.Version, error) {
	if v := s.Readable(ref, hint); v != nil {
		return v, nil
	}
	if v := (&Session{State: s.State}).Readable(ref, hint); v != nil {
		_ = s.Require(s.on(opRead, v.Subject)) // It logs the denial, but its error would reveal the subject.
		return nil, Forbidden.Errorf("Reading schema %s needs the permission to describe one of its topics.", ref)
	}
	return nil, cmp.Or(s.RequireUser(), SchemaNotFound.Errorf("Schema %s not found", ref))
}

// Uses lists the versions with the ID or GUID, as far as the client may read them. See Readable for the hint.
func (s *Session) Uses(ref frame.Ref, hint store.Subject, deleted bool) (list []*store.Version, err error) {
	first, err := s.Schema(ref, hint)
	if err != nil {
		return nil, err
	}
	for v := range s.uses(ref, first.Subject.Context) {
		if (deleted || !v.Deleted) && s.sees(v.Subject) {
			list = append(list, v)
		}
	}
	return list, nil
}
