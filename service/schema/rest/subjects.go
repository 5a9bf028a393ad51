package rest

import (
	"slices"

	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/store"
)

func listSubjects(s *registry.Session, r *Request) (any, error) {
	f := r.filter(true)
	f.LatestOnly = true
	latest := s.List(f)
	if r.flag("withSettingsOnly") {
		latest = slices.DeleteFunc(latest, func(v *store.Version) bool {
			return s.State.Config(v.Subject) == nil && s.State.Mode(v.Subject) == ""
		})
	}
	return each(page(r, latest), subjectOf), nil
}

func listVersions(s *registry.Session, r *Request) (any, error) {
	versions, err := s.Versions(r.subject(s), r.flag("deleted") || r.flag("deletedOnly"))
	if r.flag("deletedOnly") {
		versions = slices.DeleteFunc(versions, func(v *store.Version) bool { return !v.Deleted })
	}
	return each(page(r, versions), numberOf), err
}

func findVersion(s *registry.Session, r *Request, deleted bool) (*store.Version, error) {
	number, err := r.version()
	if err != nil {
		return nil, err
	}
	return s.Version(r.subject(s), number, deleted)
}

func presentVersion(s *registry.Session, r *Request) (schemaJSON, error) {
	v, err := findVersion(s, r, r.flag("deleted"))
	if err != nil {
		return schemaJSON{}, err
	}
	return present(s, r, v)
}

func getVersion(s *registry.Session, r *Request) (any, error) { return presentVersion(s, r) }

func getVersionText(s *registry.Session, r *Request) (any, error) {
	j, err := presentVersion(s, r)
	return Encoded(j.Text), err
}

func getByMetadata(s *registry.Session, r *Request) (any, error) {
	names, values := r.query["key"], r.query["value"]
	properties := map[string]string{}
	for i := range min(len(names), len(values)) {
		properties[names[i]] = values[i]
	}
	v, err := s.WithProperties(r.subject(s), properties, r.flag("deleted"))
	if err != nil {
		return nil, err
	}
	return present(s, r, v)
}

func listReferrers(s *registry.Session, r *Request) (any, error) {
	number, _ := r.version() // findVersion reports the error
	v, err := findVersion(s, r, number != registry.Latest)
	if err != nil {
		return nil, err
	}
	return page(r, s.Referrers(v)), nil
}

func lookUp(s *registry.Session, r *Request) (any, error) {
	in, err := r.submission()
	if err != nil {
		return nil, err
	}
	v, err := s.Lookup(r.subject(s), in, r.flag("deleted"))
	if err != nil {
		return nil, err
	}
	j, err := present(s, r, v)
	j.Timestamp, j.Deleted = nil, nil
	return j, err
}

func register(s *registry.Session, r *Request) (any, error) {
	in, err := r.submission()
	if err != nil {
		return nil, err
	}
	v, err := s.Register(r.subject(s), in)
	if err != nil {
		return nil, err
	}
	j, err := present(s, r, v)
	j.Subject, j.Timestamp, j.Deleted = "", nil, nil
	return j, err
}

func testCompatibility(s *registry.Session, r *Request) (any, error) {
	in, err := r.submission()
	var number int32
	if err == nil && r.path["version"] != "" {
		number, err = r.version()
	}
	if err != nil {
		return nil, err
	}
	reasons, err := s.Test(r.subject(s), number, in)
	verdict := map[string]any{"is_compatible": len(reasons) == 0}
	if r.flag("verbose") {
		verdict["messages"] = append([]string{}, reasons...)
	}
	return verdict, err
}

func deleteSubject(s *registry.Session, r *Request) (any, error) {
	versions, err := s.DeleteSubject(r.subject(s), r.flag("permanent"))
	return each(versions, numberOf), err
}

func deleteVersion(s *registry.Session, r *Request) (any, error) {
	number, err := r.version()
	if err != nil {
		return nil, err
	}
	v, err := s.DeleteVersion(r.subject(s), number, r.flag("permanent"))
	if err != nil {
		return nil, err
	}
	return v.Number, nil
}
