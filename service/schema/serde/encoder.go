package serde

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/parser"
)

// Encoder converts JSON to keys or values of one schema. It is safe for concurrent use, and sends no requests.
type Encoder struct {
	Info
	// Message is the full name of the Protobuf message that Encode writes.
	Message string
	// Assumed is set if Message is only the first of several top-level messages.
	Assumed bool
	// Warnings name the constraints that are not checked, and say if readers need to know the schema's context.
	Warnings []string

	schema format.Schema
	chosen bool // the user has named Message
}

// MessageError means that the name of a Protobuf message does not fit the schema.
type MessageError string

func (e MessageError) Error() string { return string(e) }

// NewEncoder looks up a schema. The selector is an ID, SUBJECT:VERSION, a subject, or "latest" for the latest version
// of the subject TOPIC-key or TOPIC-value. The message names a Protobuf message, and is empty for the first one.
// A refusal of the registry is a *sr.ResponseError.
func NewEncoder(ctx context.Context, client *sr.Client, use frame.Use, selector, message string) (*Encoder, error) {
	ctx, _, use.Topic = forTopic(ctx, use.Topic)
	found, err := find(ctx, client, use.Subject(""), selector)
	if err != nil {
		return nil, err
	}
	s, err := load(ctx, client, frame.Ref{ID: int32(found.ID)}, found)
	if err != nil {
		return nil, fmt.Errorf("schema %d: %w", found.ID, err)
	}
	e := &Encoder{Info: s.Info, schema: s.schema, Warnings: unchecked(s.schema)}
	if err := e.selectMessage(message); err != nil {
		return nil, err
	}
	name := contextName(s.Subject)
	if reason := new(contexts).ambiguity(ctx, client, s.Info, use.Subject("")); reason != "" {
		e.Warnings = append(e.Warnings, fmt.Sprintf("%s; readers need --schema-context %s", reason, name))
	} else if name != "." && s.Subject != inContext(name, use.Subject("")) {
		e.Warnings = append(e.Warnings, "records do not name their context, so readers need --schema-context "+name)
	}
	return e, nil
}

func (e *Encoder) selectMessage(message string) error {
	e.chosen = message != ""
	names := e.schema.Names()
	switch {
	case e.chosen && e.Type != format.Protobuf:
		return MessageError(fmt.Sprintf("only Protobuf has messages, and schema %s is %s", e.Ref, e.Type))
	case e.chosen:
		wanted := strings.TrimPrefix(message, ".")
		differs := func(name string) bool { return !strings.HasSuffix(name, "."+wanted) }
		matches := slices.DeleteFunc(slices.Clone(names), differs)
		if slices.Contains(names, wanted) {
			matches = []string{wanted}
		}
		if len(matches) == 0 {
			return MessageError(fmt.Sprintf("schema %s has no message %q; it has %s",
				e.Ref, message, humanize.List(names, 10)))
		}
		e.Message = message // Encode refuses an ambiguous name.
		if len(matches) == 1 {
			e.Message = matches[0]
		}
	case e.Type == format.Protobuf && len(names) > 0:
		e.Message = names[0]
		e.Assumed = !strings.HasPrefix(names[len(names)-1]+".", e.Message+".") // Nested messages follow their parent.
	}
	return nil
}

// Unchecked returns a warning for each constraint of a schema that encoders ignore. It does not load references.
func Unchecked(s sr.Schema) []string {
	if s.Type != sr.TypeJSON {
		return nil
	}
	parsed, _ := parser.Parse(format.JSON, format.Source{Text: s.Schema, Lax: true}) // The registry reports errors.
	return unchecked(parsed)
}

func unchecked(s format.Schema) []string {
	if approximate, ok := s.(format.Approximate); ok {
		return approximate.Unchecked()
	}
	return nil
}

func find(ctx context.Context, client *sr.Client, topicSubject, selector string) (sr.SubjectSchema, error) {
	if id, err := strconv.ParseUint(selector, 10, 31); err == nil {
		s, err := fetch(ctx, client, frame.Ref{ID: int32(id)}, topicSubject)
		s.ID = int(id)
		return s, err
	}
	subject, version, _ := SplitVersion(selector)
	if selector == "latest" {
		subject = topicSubject
	}
	return client.SchemaByVersion(ctx, subject, version)
}

// Encode converts one JSON value, and puts the schema's ID before it. An error names the field. The record must not
// keep an older schema header, which would take precedence.
func (e *Encoder) Encode(json []byte) ([]byte, error) {
	payload, indexes, err := e.schema.Encode(json, e.Message)
	if err != nil {
		return nil, err
	}
	return append(e.prefix(indexes), payload...), nil
}

// Field describes a top-level field of the input of Encode, or the whole input if the name is empty.
func (e *Encoder) Field(name string) format.Field { return e.schema.Field(e.Message, name) }

// FieldNames lists the top-level fields of the input of Encode.
func (e *Encoder) FieldNames() []string { return e.schema.FieldNames(e.Message) }

// prefix returns the bytes that name the schema and the message.
func (e *Encoder) prefix(indexes []int) []byte {
	const idBytes = 5
	withID, _ := new(sr.ConfluentHeader).AppendEncode(nil, 0, indexes) // It never fails.
	return append(e.Ref.Append(nil), withID[idBytes:]...)
}
