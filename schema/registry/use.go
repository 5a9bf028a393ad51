package registry

import (
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/schema/frame"
	"github.com/balsa-broker/balsa/schema/store"
)

// Known reports whether a schema is registered for a use, as far as that can be told without parsing. Soft-deleted
// versions and all contexts count.
func Known(state *store.State, ref frame.Ref, use frame.Use) bool {
	if use.Strategy == frame.TopicName {
		for range state.Uses(ref, use.Subject("")) {
			return true
		}
		return false
	}
	for v := range state.Uses(ref, "") {
		if summary := v.Summary.Load(); summary != nil && isNamedFor(v, summary, use) {
			return true
		}
	}
	return false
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
			if !strings.HasPrefix(v.Subject.Name, use.Subject("")) {
				continue
			}
			if summary, err := s.summary(v); err != nil || isNamedFor(v, summary, use) {
				return err
			}
		}
	}
	return fmt.Errorf("%w: %s has no schema %s", frame.ErrNotRegistered, use.Subject("RECORD_NAME"), ref)
}
