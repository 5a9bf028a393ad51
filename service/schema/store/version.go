package store

import (
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/parser"
)

// Content is everything that makes up the identity of a schema. Its JSON form is the same in the topic and in the API.
type Content struct {
	Type       format.Type        `json:"schemaType"`
	References []parser.Reference `json:"references,omitempty"`
	Metadata   Object             `json:"metadata,omitempty"`
	RuleSet    Object             `json:"ruleSet,omitempty"`
	Text       string             `json:"schema"`
}

// Version is one version of a subject. It is immutable, except for Summary.
type Version struct {
	Content
	Subject Subject
	Number  int32
	ID      int32
	GUID    uuid.UUID
	Deleted bool // soft-deleted

	Offset, Timestamp int64 // of its record
	// Summary is set when the text has been parsed.
	Summary *atomic.Pointer[Summary]
}

// Summary is what remains in memory of a parsed schema. It is zero for a text that cannot be parsed.
type Summary struct {
	Digest  [sha256.Size]byte // of format.Schema.Text
	Inlined [sha256.Size]byte // of format.Inlinable.Inlined, if the schema has references
	Sorted  [sha256.Size]byte // of format.Schema.Normalized, for Avro
	Names   []string          // those of format.Schema.Names with which the subject's name ends
}

// GUID computes Confluent's GUID, which the topic does not store. With a rule set, the result differs from Confluent's.
func (c *Content) GUID() uuid.UUID {
	b := []byte(c.Text)
	for _, r := range c.References {
		b = append(append(b, r.Name...), r.Subject...)
		b = binary.BigEndian.AppendUint32(b, uint32(r.Version))
	}
	if c.Metadata != "" {
		m, _ := c.Metadata.Metadata() // replay does not validate
		b = m.appendDigested(append(b, 1))
	}
	return md5.Sum(append(b, c.RuleSet...))
}

// Object is an encoded JSON value, or empty for null. Decoded metadata would need many times the memory.
type Object string

// MarshalJSON implements json.Marshaler.
func (o Object) MarshalJSON() ([]byte, error) { return []byte(o), nil }

// UnmarshalJSON implements json.Unmarshaler.
func (o *Object) UnmarshalJSON(b []byte) error {
	if string(b) != "null" {
		*o = Object(b)
	}
	return nil
}

// Metadata decodes the object.
func (o Object) Metadata() (m Metadata, err error) {
	if o != "" {
		err = json.Unmarshal([]byte(o), &m)
	}
	return m, err
}

// Metadata is what a user attaches to a schema.
type Metadata struct {
	Tags       map[string][]string `json:"tags,omitempty"`
	Properties map[string]Property `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"`
}

// Property is the value of a property. Clients also send numbers and booleans, which become strings.
type Property string

// UnmarshalJSON implements json.Unmarshaler.
func (p *Property) UnmarshalJSON(b []byte) error {
	if bytes.ContainsAny(b[:1], `"{[n`) {
		return json.Unmarshal(b, (*string)(p))
	}
	*p = Property(b)
	return nil
}

func (m Metadata) appendDigested(b []byte) []byte {
	for _, path := range slices.Sorted(maps.Keys(m.Tags)) {
		b = append(b, path...)
		for _, tag := range sortedSet(m.Tags[path]) {
			b = append(b, tag...)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.Properties)) {
		b = append(append(b, name...), m.Properties[name]...)
	}
	for _, name := range sortedSet(m.Sensitive) {
		b = append(b, name...)
	}
	return b
}

// MergeMetadata combines metadata, of which the later takes precedence. Equal metadata gives equal results.
func MergeMetadata(layers ...Object) Object {
	merged := Metadata{Tags: map[string][]string{}, Properties: map[string]Property{}}
	for _, layer := range layers {
		m, _ := layer.Metadata() // replay does not validate
		for path, tags := range m.Tags {
			merged.Tags[path] = sortedSet(tags)
		}
		maps.Copy(merged.Properties, m.Properties)
		merged.Sensitive = sortedSet(append(merged.Sensitive, m.Sensitive...))
	}
	if len(merged.Tags)+len(merged.Properties)+len(merged.Sensitive) == 0 {
		return ""
	}
	return Object(Encode(merged))
}

func sortedSet(s []string) []string {
	s = slices.Clone(s)
	slices.Sort(s)
	return slices.Compact(s)
}
