package registry

import (
	"cmp"
	"slices"

	"github.com/balsa-broker/balsa/service/schema/store"
)

// DeleteVersion soft-deletes a version, or removes a soft-deleted one permanently.
func (s *Session) DeleteVersion(subject store.Subject, number int32, permanent bool) (*store.Version, error) {
	if err := cmp.Or(s.Require(s.on(opDelete, subject)), s.checkWritable(subject)); err != nil {
		return nil, err
	}
	v, err := s.version(subject, number, permanent || number != Latest)
	switch {
	case err != nil:
		return nil, err
	case permanent && !v.Deleted:
		return nil, VersionNotDeleted.Errorf("Version %d of subject '%s' must be soft-deleted first.", v.Number, subject)
	case !permanent && v.Deleted:
		return nil, VersionSoftDeleted.Errorf("Version %d of subject '%s' is already soft-deleted. "+
			"Set permanent=true to delete it permanently.", v.Number, subject)
	}
	if err := s.checkUnreferenced([]*store.Version{v}, permanent); err != nil {
		return nil, err
	}
	if !permanent {
		s.write(s.State.PutVersion(v.AsDeleted())...)
		return v, nil
	}
	s.write(s.State.RemoveVersions(v)...)
	for other := range s.State.Versions(subject, true) {
		if other != v {
			return v, nil
		}
	}
	s.removeSettings(subject)
	return v, nil
}

// DeleteSubject is DeleteVersion for all versions of a subject.
func (s *Session) DeleteSubject(subject store.Subject, permanent bool) ([]*store.Version, error) {
	if err := cmp.Or(s.Require(s.on(opDelete, subject)), s.checkWritable(subject)); err != nil {
		return nil, err
	}
	last := s.State.Latest(subject, true)
	switch live := s.State.Latest(subject, false) != nil; {
	case last == nil:
		return nil, noSubject(subject)
	case permanent && live:
		return nil, SubjectNotDeleted.Errorf("Subject '%s' must be soft-deleted first.", subject)
	case !permanent && !live:
		return nil, SubjectSoftDeleted.Errorf("Subject '%s' is already soft-deleted. "+
			"Set permanent=true to delete it permanently.", subject)
	}
	versions := s.oldestFirst(subject, permanent)
	if err := s.checkUnreferenced(versions, permanent); err != nil {
		return nil, err
	}
	if permanent {
		s.write(s.State.RemoveVersions(versions...)...)
		s.removeSettings(subject)
	} else {
		// Compaction keeps only the last such record of a subject, so it must cover the earlier deletions too.
		s.write(store.DeleteUpTo(last))
	}
	return versions, nil
}

// DeleteContext removes a context that has no subjects.
func (s *Session) DeleteContext(context string) error {
	scope := store.Subject{Context: context}
	if err := cmp.Or(s.Require(s.onHome(opAdminister)), s.checkWritable(scope)); err != nil {
		return err
	}
	for range s.State.Within(scope) {
		return ContextNotEmpty.Errorf("The context still has subjects, which may be soft-deleted.")
	}
	s.write(s.State.RemoveContext(context)...)
	return nil
}

func (s *Session) removeSettings(subject store.Subject) {
	s.write(slices.Concat(s.State.PutConfig(subject, nil), s.State.PutMode(subject, ""))...)
}

// checkUnreferenced refuses to delete versions that others need. The ID of a soft-deleted referrer is still readable,
// so it prevents a permanent deletion.
func (s *Session) checkUnreferenced(versions []*store.Version, permanent bool) error {
	switch referrer := s.referrerOf(versions, permanent); {
	case referrer == nil:
		return nil
	case !s.sees(referrer.Subject):
		return Referenced.Errorf("A schema of another subject refers to this one.")
	case referrer.Deleted:
		return Referenced.Errorf("The soft-deleted version %d of %s refers to this schema. Delete it permanently first.",
			referrer.Number, referrer.Subject)
	default:
		return Referenced.Errorf("Version %d of %s refers to this schema.", referrer.Number, referrer.Subject)
	}
}

// referrerOf returns a version that refers to one of the given versions and is not among them, or nil.
func (s *Session) referrerOf(versions []*store.Version, deleted bool) *store.Version {
	among := make(map[*store.Version]bool, len(versions))
	for _, v := range versions {
		among[v] = true
	}
	for _, v := range versions {
		for referrer := range s.State.Referrers(v) {
			if !among[referrer] && (deleted || !referrer.Deleted) {
				return referrer
			}
		}
	}
	return nil
}
