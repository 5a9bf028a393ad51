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
)

// Encoder converts JSON to keys or values of one schema. It is safe for concurrent use, and sends no requests.
type Encoder struct {
	Info
	schema  format.Schema
	message string
}

// MessageError means that the name of a Protobuf message does not fit the schema.
type MessageError string

func (e MessageError) Error() string { return string(e) }

// NewEncoder looks up a schema. The selector is an ID, SUBJECT:VERSION, a subject, or "latest" for the latest version
// of the subject TOPIC-key or TOPIC-value. The message names a Protobuf message, and is empty for the first one.
// A refusal of the registry is a *sr.ResponseError.
func NewEncoder(ctx context.Context, client *sr.Client, use frame.Use, selector, message string) (*Encoder, error) {
	found, err := find(ctx, client, use.Subject(""), selector)
	if err != nil {
		return nil, err
	}
	s, err := load(ctx, client, frame.Ref{ID: int32(found.ID)}, found)
	if err != nil {
		return nil, fmt.Errorf("schema %d: %w", found.ID, err)
	}
	named := func(name string) bool { return strings.HasSuffix("."+name, "."+strings.TrimPrefix(message, ".")) }
	switch {
	case message == "":
	case s.Type != format.Protobuf:
		return nil, MessageError(fmt.Sprintf("only Protobuf has messages, and schema %s is %s", s.Ref, s.Type))
	case !slices.ContainsFunc(s.schema.Names(), named):
		return nil, MessageError(fmt.Sprintf("schema %s has no message %q; it has %s",
			s.Ref, message, humanize.List(s.schema.Names(), 10)))
	}
	return &Encoder{s.Info, s.schema, message}, nil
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
	payload, indexes, err := e.schema.Encode(json, e.message)
	if err != nil {
		return nil, err
	}
	prefix, err := new(sr.ConfluentHeader).AppendEncode(make([]byte, 0, 8+len(payload)), int(e.Ref.ID), indexes)
	return append(prefix, payload...), err
}
