package registry

import (
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// Known reports whether a schema is registered for a use, as far as that can be told without parsing. Soft-deleted
// versions count.
func Known(state *store.State, ref frame.Ref, use frame.Use) bool {
	if use.Strategy == frame.TopicName {
		subject := store.Subject{Name: use.Subject("")}
		if has(state, subject, ref) {
			return true
		}
		c := state.Config(subject) // Serializers get their IDs from the subject for which an alias stands.
		return c != nil && c.Alias != "" && has(state, store.ParseSubject(c.Alias, ""), ref)
	}
	for v := range state.Uses(ref, "") {
		if summary := v.Summary.Load(); summary != nil && isNamedFor(v, summary, use) && applies(state, v) {
			return true
		}
	}
	return false
}

// Covers reports whether a state has any subject that a use could name. Soft-deleted versions count.
func Covers(state *store.State, use frame.Use) bool {
	prefix := use.Subject("")
	for v := range state.WithPrefix(prefix, true) { // The subject with exactly this name comes first.
		if use.Strategy != frame.TopicName || v.Subject.Name == prefix {
			return true
		}
		break
	}
	return use.Strategy == frame.TopicName && state.Config(store.Subject{Name: prefix}) != nil // It may be an alias.
}

// has reports whether a subject has a schema. For a subject of the default context, a namesake may apply instead.
func has(state *store.State, subject store.Subject, ref frame.Ref) bool {
	for v := range state.Uses(ref, subject.Name) {
		if v.Subject == subject || (subject.Context == "" && v.Subject.Name == subject.Name && applies(state, v)) {
			return true
		}
	}
	return false
}

// applies reports whether a version's context counts. A subject of the default context excludes its namesakes, to
// which its compatibility level and mode do not apply.
func applies(state *store.State, v *store.Version) bool {
	return v.Subject.Context == "" || state.Latest(store.Subject{Name: v.Subject.Name}, false) == nil
}

func isNamedFor(v *store.Version, summary *store.Summary, use frame.Use) bool {
	for _, name := range summary.Names {
		if v.Subject.Name == use.Subject(name) {
			return true
		}
	}
	return false
}

// CheckUse is like Known, but parses schemas if the strategy needs their names. It returns frame.ErrNotRegistered.
func (s *Session) CheckUse(ref frame.Ref, use frame.Use) error {
	if Known(s.State, ref, use) {
		return nil
	}
	if use.Strategy != frame.TopicName {
		for v := range s.State.Uses(ref, "") {
			if !strings.HasPrefix(v.Subject.Name, use.Subject("")) || !applies(s.State, v) {
				continue
			}
			if summary, err := s.summary(v); err != nil || isNamedFor(v, summary, use) {
				return err
			}
		}
	}
	return fmt.Errorf("%w: %s has no schema %s", frame.ErrNotRegistered, use.Subject("RECORD_NAME"), ref)
}
