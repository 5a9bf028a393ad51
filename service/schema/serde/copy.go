package serde

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

// Origin accompanies the JSON of a key or value. It says how the JSON was decoded, so that it can be encoded again.
type Origin struct {
	ID       int32       `json:"id,omitempty"` // zero if the record has a GUID
	Type     format.Type `json:"type"`
	GUID     uuid.UUID   `json:"guid,omitzero"`
	Subject  string      `json:"subject,omitempty"`
	Version  int         `json:"version,omitempty"`
	Message  string      `json:"message,omitempty"`
	Warnings []string    `json:"warnings,omitempty"`
	// Payload has the stored bytes without their prefix, if the JSON is not enough for a copy.
	Payload []byte `json:"payload_base64,omitzero"`
}

// Origin describes a result that has JSON. A key needs its exact bytes, because partitioning and compaction compare
// them. A value only needs to keep its meaning.
func (d Decoded) Origin(key bool) Origin {
	o := Origin{
		ID: d.Ref.ID, Type: d.Type, GUID: cmp.Or(d.Ref.GUID, d.GUID), Subject: d.Subject, Version: d.Version,
		Message: d.Message, Warnings: d.Warnings,
	}
	if len(d.Warnings) > 0 || (key && !d.reproducible()) {
		o.Payload = d.payload
	}
	return o
}

func (d Decoded) reproducible() bool {
	again, _, err := d.schema.Encode(d.JSON, d.Message)
	return err == nil && bytes.Equal(again, d.payload)
}

// HasSchema reports whether the JSON was decoded with a schema. Earlier versions printed no GUID beside an ID.
func (o Origin) HasSchema(s Info) bool {
	return o.Type == s.Type && (o.GUID == s.GUID || (o.GUID == uuid.Nil && o.ID == s.Ref.ID))
}

// NewEncoderFor looks up the schema with which JSON was decoded. It searches by GUID, because the JSON may come from
// a cluster in which the ID means another schema.
func NewEncoderFor(ctx context.Context, client *sr.Client, o Origin) (*Encoder, error) {
	if o.GUID == uuid.Nil {
		return nil, errors.New("the record has no GUID of its schema; decode it again, or name the schema")
	}
	ref, scope := frame.Ref{GUID: o.GUID}, ""
	if o.ID != 0 {
		ids, err := client.SchemaIDsByGUID(ctx, ref.String())
		if err != nil {
			return nil, err
		}
		if len(ids) == 0 {
			return nil, fmt.Errorf("you may not read any subject of schema %s", ref)
		}
		best, wanted := ids[0], contextName(o.Subject)
		for _, id := range ids {
			if id.Context == wanted && (best.Context != wanted || id.ID == int(o.ID)) {
				best = id
			}
		}
		ref, scope = frame.Ref{ID: int32(best.ID)}, inContext(best.Context, "")
	}
	found, err := fetch(ctx, client, ref, scope)
	if err != nil {
		return nil, err
	}
	s, err := load(ctx, client, ref, found)
	if err != nil {
		return nil, fmt.Errorf("schema %s: %w", ref, err)
	}
	e := &Encoder{Info: s.Info, schema: s.schema}
	return e, e.selectMessage("")
}

// Copy is decoded JSON that has been encoded again.
type Copy struct {
	Prefix  []byte // belongs before the payload, or into the schema header
	Payload []byte
	Stored  bool // the payload is that of the Origin
}

// Copy is like Encode for decoded JSON. It keeps the Protobuf message unless the user has chosen one, and returns a
// MessageError if the schema lacks it. It keeps the stored payload if that still decodes to the JSON.
func (e *Encoder) Copy(text []byte, o Origin) (c Copy, err error) {
	message := e.Message
	if !e.chosen && o.Type == format.Protobuf && o.Message != "" {
		message = "." + o.Message
	}
	var indexes []int
	if indexed, ok := e.schema.(format.Indexed); ok {
		if indexes, err = indexed.Indexes(message); err != nil {
			return c, MessageError(err.Error())
		}
	}
	c.Prefix = e.prefix(indexes)
	if o.Payload != nil && o.HasSchema(e.Info) {
		if stored, err := e.schema.Decode(o.Payload, indexes); err == nil && equalJSON(stored.JSON, text) {
			c.Payload, c.Stored = o.Payload, true
			return c, nil
		}
	}
	c.Payload, _, err = e.schema.Encode(text, message)
	return c, err
}

// equalJSON ignores white space, escapes and the order of members, which tools such as jq change.
func equalJSON(a, b []byte) bool {
	parse := func(text []byte) (v any) {
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		if d.Decode(&v) != nil {
			return text
		}
		return v
	}
	return bytes.Equal(a, b) || reflect.DeepEqual(parse(a), parse(b))
}
