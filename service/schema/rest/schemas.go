package rest

import (
	"cmp"
	"slices"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// maxSerializedBytes limits the descriptors in one listing. Unlike texts, they are not shared with the state.
const maxSerializedBytes = 32 << 20

// Known reports whether a request of kind ByID can be answered from a state that may lack the latest changes. It cannot
// if the ID is unknown, or if the client's subject may have received the same ID in another context.
func (r *Request) Known(s *registry.Session) bool {
	v, hint := r.Find(s), r.hint(s)
	return v != nil && (r.path["guid"] != "" || hint.Name == "" || hint.Context != "" || v.Subject == hint)
}

// Find returns the version that answers a request of kind ByID. It returns nil if there is none, or if the request asks
// for more than that version.
func (r *Request) Find(s *registry.Session) *store.Version {
	ref, err := r.ref()
	if err != nil || r.flag("fetchMaxId") {
		return nil
	}
	return s.Readable(ref, r.hint(s))
}

func findSchema(s *registry.Session, r *Request) (schemaJSON, error) {
	ref, err := r.ref()
	if err != nil {
		return schemaJSON{}, err
	}
	v, err := s.Schema(ref, r.hint(s))
	if err != nil {
		return schemaJSON{}, err
	}
	j, err := present(s, r, v)
	j.ID = nil
	if ref.GUID != uuid.Nil {
		j.Subject, j.Version = "", 0
	}
	if r.flag("fetchMaxId") {
		j.MaxID = s.State.HighestID(v.Subject.Context)
	}
	return j, err
}

func getSchema(s *registry.Session, r *Request) (any, error) { return findSchema(s, r) }

func getSchemaText(s *registry.Session, r *Request) (any, error) {
	j, err := findSchema(s, r)
	return Encoded(j.Text), err
}

// listUses describes the versions with the ID or GUID of a request, and omits equal descriptions.
func listUses[T comparable](s *registry.Session, r *Request, deleted bool, f func(*store.Version) T) (any, error) {
	ref, err := r.ref()
	if err != nil {
		return nil, err
	}
	uses, err := s.Uses(ref, r.hint(s), deleted)
	seen := map[T]bool{}
	return page(r, slices.DeleteFunc(each(uses, f), func(description T) bool {
		repeated := seen[description]
		seen[description] = true
		return repeated
	})), err
}

func each[T any](versions []*store.Version, f func(*store.Version) T) []T {
	list := make([]T, len(versions))
	for i, v := range versions {
		list[i] = f(v)
	}
	return list
}

func subjectOf(v *store.Version) string { return v.Subject.String() }

func numberOf(v *store.Version) int32 { return v.Number }

func getSubjectsOfID(s *registry.Session, r *Request) (any, error) {
	return listUses(s, r, r.flag("deleted"), subjectOf)
}

func getVersionsOfID(s *registry.Session, r *Request) (any, error) {
	type use struct {
		Subject string `json:"subject"`
		Version int32  `json:"version"`
	}
	return listUses(s, r, r.flag("deleted"), func(v *store.Version) use { return use{subjectOf(v), v.Number} })
}

func getIDsOfGUID(s *registry.Session, r *Request) (any, error) {
	type use struct {
		Context string `json:"context"`
		ID      int32  `json:"id"`
	}
	return listUses(s, r, true, func(v *store.Version) use { return use{cmp.Or(v.Subject.Context, "."), v.ID} })
}

func listSchemas(s *registry.Session, r *Request) (any, error) {
	versions := page(r, s.List(r.filter(false)))
	list, serialized := make([]schemaJSON, len(versions)), 0
	for i, v := range versions {
		var err error
		if list[i], err = present(s, r, v); err != nil {
			return nil, err
		}
		if list[i].Text != v.Text {
			serialized += len(list[i].Text)
		}
		if serialized > maxSerializedBytes {
			return nil, registry.TooLarge.Errorf("The descriptors have more than %d MiB. Use offset and limit.",
				maxSerializedBytes>>20)
		}
	}
	return list, nil
}
