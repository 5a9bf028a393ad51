package registry

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/parser"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// source collects the references of a schema in a context.
func (s *Session) source(c *store.Content, context string, lax bool) (format.Source, error) {
	load := func(r parser.Reference) (string, []parser.Reference, error) {
		subject := store.ParseSubject(r.Subject, "")
		v := s.State.Version(subject, r.Version)
		switch {
		case v == nil:
			return "", nil, fmt.Errorf("the referenced subject %q has no version %d", subject, r.Version)
		case v.Type != c.Type:
			return "", nil, fmt.Errorf("the reference %q has the type %s, and not %s", r.Name, v.Type, c.Type)
		}
		return v.Text, qualified(v.References, subject.Context), nil
	}
	imports, err := parser.Resolve(qualified(c.References, context), load)
	if err != nil {
		return format.Source{}, InvalidSchema.Errorf("Invalid schema: %v", err)
	}
	return format.Source{Text: c.Text, Imports: imports, Lax: lax}, nil
}

// qualified returns references whose subjects do not depend on the referrer's context.
func qualified(refs []parser.Reference, context string) []parser.Reference {
	if context == "" {
		return refs
	}
	refs = slices.Clone(refs)
	for i := range refs {
		refs[i].Subject = store.ParseSubject(refs[i].Subject, context).String()
	}
	return refs
}

func (s *Session) parseSource(t format.Type, src format.Source) (format.Schema, error) {
	if err := s.admit(parser.Size(src) > parser.LargeBytes); err != nil {
		return nil, fmt.Errorf("parsing schemas: %w", err)
	}
	parsed, err := parser.Parse(t, src)
	if err != nil {
		return nil, InvalidSchema.Errorf("Invalid %.40s schema: %v", t, err)
	}
	return parsed, nil
}

func (s *Session) parse(c *store.Content, context string, lax bool) (format.Schema, error) {
	src, err := s.source(c, context, lax)
	if err != nil {
		return nil, err
	}
	return s.parseSource(c.Type, src)
}

// isAnswer reports whether an error is about the request, and not about a lack of time.
func isAnswer(err error) bool {
	_, ok := errors.AsType[*api.RegistryError](err)
	return ok
}

// summary parses a stored version, unless that has been done before.
func (s *Session) summary(v *store.Version) (*store.Summary, error) {
	if known := v.Summary.Load(); known != nil {
		return known, nil
	}
	summary := new(store.Summary)
	src, err := s.source(&v.Content, v.Subject.Context, true)
	if isAnswer(err) {
		return summary, nil // It is not kept, because the missing reference may still be imported.
	}
	parsed, err := s.parseSource(v.Type, src)
	switch {
	case err == nil:
		summary.Digest = digest(parsed.Text())
		if v.Type == format.Avro {
			summary.Sorted = digest(parsed.Normalized())
		}
		if avro, ok := parsed.(format.Inlinable); ok && len(v.References) > 0 {
			summary.Inlined = digest(avro.Inlined())
		}
		for _, name := range parsed.Names() {
			if strings.HasSuffix(v.Subject.Name, name) {
				summary.Names = append(summary.Names, strings.Clone(name))
			}
		}
	case !isAnswer(err):
		return nil, err
	}
	v.Summary.Store(summary)
	return summary, nil
}

func digest(text string) [sha256.Size]byte { return sha256.Sum256([]byte(text)) }

// Serialized returns the descriptor of a Protobuf schema in base64, and the text of any other schema.
func (s *Session) Serialized(v *store.Version) (string, error) {
	if v.Type != format.Protobuf {
		return v.Text, nil
	}
	parsed, err := s.parse(&v.Content, v.Subject.Context, true)
	if err != nil {
		return "", err
	}
	text, err := parsed.(format.Serializable).Serialized()
	if err != nil {
		return "", InvalidSchema.Errorf("The schema has no descriptor: %v", err)
	}
	return text, nil
}

// Inlined returns an Avro schema with the definitions of its referenced types, and the text of any other schema.
func (s *Session) Inlined(v *store.Version) (string, error) {
	if v.Type != format.Avro || len(v.References) == 0 {
		return v.Text, nil
	}
	parsed, err := s.parse(&v.Content, v.Subject.Context, true)
	if err != nil {
		return "", err
	}
	if text := parsed.(format.Inlinable).Inlined(); text != "" {
		return text, nil
	}
	return "", TooLarge.Errorf("The schema is too large or too deep to include its references.")
}
