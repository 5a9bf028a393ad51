package serde

import (
	"context"
	"fmt"
	"net/http"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/parser"
)

// parsedBytesPerByte estimates the memory of a parsed schema from the length of its source.
const parsedBytesPerByte = 36

// Info describes the schema of a key or value.
type Info struct {
	Ref  frame.Ref
	GUID uuid.UUID // identifies the schema in any registry, even if Ref is an ID
	Type format.Type
	// Subject and Version name one use of the schema. They are zero if the registry names none, as for a GUID.
	Subject string
	Version int
}

// loaded is a parsed schema. It is immutable.
type loaded struct {
	Info
	schema format.Schema
	bytes  int // estimated
	// ambiguity says why the ID may mean another schema, or is empty.
	ambiguity string
}

// fetch reads the schema that a reference names. Each context has its own IDs, and the subject selects the context.
func fetch(ctx context.Context, client *sr.Client, ref frame.Ref, subject string) (s sr.SubjectSchema, err error) {
	if ref.GUID != uuid.Nil {
		return client.SchemaByGUID(ctx, ref.String())
	}
	path := "/schemas/ids/" + ref.String()
	err = client.Do(sr.WithParams(ctx, sr.Subject(subject)), http.MethodGet, path, nil, &s)
	if NotFound(err) { // The producer may use another subject name strategy.
		err = client.Do(sr.WithParams(ctx, sr.Subject(ContextOf(subject))), http.MethodGet, path, nil, &s)
	}
	return s, err
}

// load fetches the transitive references of a schema, and parses it.
func load(ctx context.Context, client *sr.Client, ref frame.Ref, s sr.SubjectSchema) (*loaded, error) {
	referrer := s.Subject
	if ref.GUID != uuid.Nil && referrer == "" && len(s.References) > 0 {
		ids, err := client.SchemaIDsByGUID(ctx, ref.String())
		if err != nil {
			return nil, err
		}
		if len(ids) > 0 {
			referrer = ":" + ids[0].Context + ":"
		}
	}
	ctx = sr.WithParams(ctx, sr.ShowDeleted) // Records outlive the soft deletion of their schemas.
	bytes := len(s.Schema.Schema)
	imports, err := parser.Resolve(references(s.References, referrer),
		func(r parser.Reference) (string, []parser.Reference, error) {
			next, err := client.SchemaByVersion(ctx, r.Subject, int(r.Version))
			if err != nil {
				return "", nil, fmt.Errorf("reference to %s:%d: %w", r.Subject, r.Version, err)
			}
			bytes += len(next.Schema.Schema)
			return next.Schema.Schema, references(next.References, r.Subject), nil
		})
	if err != nil {
		return nil, err
	}
	info := Info{Ref: ref, Type: format.Type(s.Type.String()), Subject: s.Subject, Version: s.Version}
	info.GUID, _ = uuid.Parse(s.GUID) // It stays zero if the registry has no GUIDs.
	schema, err := parser.Parse(info.Type, format.Source{Text: s.Schema.Schema, Imports: imports, Lax: true})
	if err != nil {
		return nil, err
	}
	bytes *= parsedBytesPerByte
	if sized, ok := schema.(interface{ SizeBytes() int }); ok {
		bytes = max(bytes, sized.SizeBytes())
	}
	return &loaded{Info: info, schema: schema, bytes: bytes}, nil
}

func references(refs []sr.SchemaReference, referrer string) []parser.Reference {
	out := make([]parser.Reference, len(refs))
	for i, r := range refs {
		out[i] = parser.Reference{Name: r.Name, Subject: Qualify(r.Subject, referrer), Version: int32(r.Version)}
	}
	return out
}
