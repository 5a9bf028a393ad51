package store

import (
	"slices"
	"strings"
	"sync/atomic"
)

// Excerpt returns a state with some subjects and the versions to which they refer, directly or indirectly. The function
// rename returns the name of a subject in the excerpt, and whether it is selected. Only subjects whose names begin with
// prefix can be selected. Contexts, IDs and GUIDs stay the same, and settings are left out.
func (s *State) Excerpt(prefix string, rename func(Subject) (name string, selected bool)) *State {
	var pending []*Version
	for v := range s.WithPrefix(prefix, true) {
		if _, selected := rename(v.Subject); selected {
			pending = append(pending, v)
		}
	}

	excerpt, copied := new(State), map[*Version]bool{}
	for ; len(pending) > 0; pending = pending[1:] {
		v := pending[0]
		if v == nil || copied[v] { // Replay accepts a reference to a missing version.
			continue
		}
		copied[v] = true

		renamed := *v
		renamed.Subject.Name, _ = rename(v.Subject)
		renamed.Summary = new(atomic.Pointer[Summary]) // It depends on the subject's name.
		renamed.References = slices.Clone(v.References)
		for i, r := range v.References {
			target := ParseSubject(r.Subject, v.Subject.Context)
			name, _ := rename(target)
			renamed.References[i].Subject = strings.TrimSuffix(r.Subject, target.Name) + name
			pending = append(pending, s.Version(target, r.Version))
		}

		excerpt.add(&renamed)
		excerpt.reserve(v.Subject.Context, v.ID)
		if v.Subject.Context != "" {
			put(excerpt, &excerpt.contexts, v.Subject.Context, true)
		}
	}
	return excerpt
}
