package registry

import (
	"cmp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/store"
)

func (s *Session) effectiveMode(subject store.Subject) (closest store.Mode) {
	for _, scope := range scopes(subject) {
		m := s.State.Mode(scope)
		if m == store.ReadOnlyOverride {
			return m
		}
		closest = cmp.Or(closest, m)
	}
	return cmp.Or(closest, store.ReadWrite)
}

// checkOwned refuses changes while the topic belongs to another registry or to a mirror.
func (s *Session) checkOwned() error {
	if s.ReadOnly != "" {
		return ReadOnlyError(s.ReadOnly)
	}
	return nil
}

func (s *Session) checkWritable(scope store.Subject) error {
	m := s.effectiveMode(scope)
	switch {
	case s.ReadOnly != "", m == store.ReadWrite, m == store.Import:
		return s.checkOwned()
	case scope.Name == "":
		return NotPermitted.Errorf("The context is in %s mode.", m)
	}
	return NotPermitted.Errorf("Subject %s is in %s mode.", scope, m)
}

// Mode returns the mode of a subject or a context. With inherited, it returns the mode that is in effect.
func (s *Session) Mode(scope store.Subject, inherited bool) (store.Mode, error) {
	if err := s.requireReader(scope); err != nil {
		return "", err
	}
	return s.mode(scope, inherited)
}

func (s *Session) mode(scope store.Subject, inherited bool) (store.Mode, error) {
	if inherited || scope == (store.Subject{}) {
		return s.effectiveMode(scope), nil
	}
	if m := s.State.Mode(scope); m != "" {
		return m, nil
	}
	return "", ModeNotFound.Errorf("Subject '%s' does not have subject-level mode configured", scope)
}

// SetMode sets the mode of a subject or a context. Without force, IMPORT needs an empty scope, and removes its
// soft-deleted versions.
func (s *Session) SetMode(scope store.Subject, m store.Mode, force bool) (store.Mode, error) {
	if err := cmp.Or(s.requireOwner(scope), s.checkOwned(), checkName(scope)); err != nil {
		return "", err
	}
	m = store.Mode(strings.ToUpper(string(m)))
	if !slices.Contains([]store.Mode{store.ReadWrite, store.ReadOnly, store.ReadOnlyOverride, store.Import}, m) {
		return "", InvalidMode.Errorf(
			"Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.")
	}
	// A full registry must be able to leave READONLY, or nothing could be deleted.
	if err := s.checkRoom(); err != nil && s.State.Mode(scope) == "" {
		return "", err
	}
	if m == store.Import {
		if err := s.beginImport(scope, force); err != nil {
			return "", err
		}
	}
	s.write(s.State.PutMode(scope, m)...)
	return m, nil
}

func (s *Session) beginImport(scope store.Subject, force bool) error {
	if err := s.Require(s.onHome(opAdminister)); err != nil || force || s.effectiveMode(scope) == store.Import {
		return err
	}
	versions := slices.Collect(s.State.Within(scope))
	if slices.ContainsFunc(versions, func(v *store.Version) bool { return !v.Deleted }) {
		return NotPermitted.Errorf("Cannot import, because schemas exist. Set force=true to import beside them.")
	}
	for _, v := range versions {
		if err := s.Require(s.on(opDelete, v.Subject)); err != nil {
			return err
		}
	}
	s.write(s.State.RemoveVersions(versions...)...)
	return s.checkUnreferenced(versions, true)
}

// DeleteMode removes the mode of a subject or a context, and returns it.
func (s *Session) DeleteMode(scope store.Subject) (store.Mode, error) {
	if err := cmp.Or(s.requireOwner(scope), s.checkOwned()); err != nil {
		return "", err
	}
	old, err := s.mode(scope, false)
	if err != nil {
		return "", SubjectNotFound.Errorf("%v", err)
	}
	s.write(s.State.PutMode(scope, "")...)
	return old, nil
}
