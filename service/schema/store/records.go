package store

// The records of the topic have Confluent's format. Keys and values are JSON. A null or empty value deletes its key.
//
//	keytype         other members of the key   value
//	SCHEMA          subject, version           schemaValue
//	CONFIG          subject, unless global     Config
//	MODE            subject, unless global     {"mode":M}
//	CONTEXT         tenant, context            the same
//	DELETE_SUBJECT  subject                    {"version":V}: the versions up to V are soft-deleted
//	CLEAR_SUBJECT   subject, unless global     the soft-deleted versions are removed; Balsa only reads it
//	NOOP            subject                    ignored, except for Balsa's highestSubject and lineageSubject

import (
	"bytes"
	"slices"

	"github.com/balsa-broker/balsa/service/schema/format"
)

const (
	schemaKey  = "SCHEMA"
	configKey  = "CONFIG"
	modeKey    = "MODE"
	contextKey = "CONTEXT"
	deleteKey  = "DELETE_SUBJECT"
	clearKey   = "CLEAR_SUBJECT"
	noopKey    = "NOOP"
)

// The subjects of Balsa's own records.
const (
	highestSubject = "__balsa_highest_id" // in each context: no ID up to this one may be assigned
	lineageSubject = "__balsa_lineage"    // the log that was last written, and the highest ID of a new context
)

// Record is a record to append. A nil Value is a tombstone.
type Record struct{ Key, Value []byte }

// key is the meaning of a record's key.
type key struct {
	Type    string `json:"keytype"`
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version,omitempty"`
	Tenant  string `json:"tenant,omitempty"`
	Context string `json:"context,omitempty"`
}

// encode returns the spelling that Confluent's current versions use.
func (k key) encode() []byte {
	spelled := struct {
		key
		Magic int `json:"magic"`
	}{key: k}
	if k.Type == schemaKey {
		spelled.Magic = 1
	}
	return Encode(spelled)
}

func (k key) with(value any) Record { return Record{k.encode(), Encode(value)} }

type schemaValue struct {
	Subject string `json:"subject"`
	Version int32  `json:"version"`
	ID      *int32 `json:"id"`
	Content
	Deleted bool `json:"deleted"`
}

// smallValue is the value of every record except SCHEMA and CONFIG.
type smallValue struct {
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version,omitempty"`
	Mode    Mode   `json:"mode,omitempty"`
	Tenant  string `json:"tenant,omitempty"`
	Context string `json:"context,omitempty"`
	Lineage string `json:"lineage,omitempty"`
	Highest int32  `json:"highestId,omitempty"`
}

// Config is the configuration of a subject or a context. Its zero fields are inherited.
type Config struct {
	Alias            string        `json:"alias,omitempty"`
	Normalize        *bool         `json:"normalize,omitempty"`
	Level            string        `json:"compatibilityLevel,omitempty"`
	Policy           format.Policy `json:"compatibilityPolicy,omitempty"`
	Group            string        `json:"compatibilityGroup,omitempty"`
	DefaultMetadata  Object        `json:"defaultMetadata,omitempty"`
	OverrideMetadata Object        `json:"overrideMetadata,omitempty"`
	DefaultRuleSet   Object        `json:"defaultRuleSet,omitempty"`
	OverrideRuleSet  Object        `json:"overrideRuleSet,omitempty"`
}

// Mode says which changes a subject or a context accepts.
type Mode string

// The modes.
const (
	ReadWrite        Mode = "READWRITE"
	ReadOnly         Mode = "READONLY"
	ReadOnlyOverride Mode = "READONLY_OVERRIDE" // of a context: it overrides the modes of the subjects
	Import           Mode = "IMPORT"
)

func (v *Version) key() key {
	return key{Type: schemaKey, Subject: v.Subject.String(), Version: v.Number}
}

func contextKeyOf(context string) key {
	return key{Type: contextKey, Tenant: "default", Context: context}
}

// PutVersion returns the records that add or replace a version.
func (s *State) PutVersion(v *Version) (records []Record) {
	if context := v.Subject.Context; context != "" && !s.contexts.Get(context) {
		k := contextKeyOf(context)
		records = append(records, k.with(smallValue{Tenant: k.Tenant, Context: context}))
	}
	k := v.key()
	return append(records, k.with(schemaValue{k.Subject, v.Number, &v.ID, v.Content, v.Deleted}))
}

// DeleteUpTo returns the record that soft-deletes a version and all earlier ones.
func DeleteUpTo(v *Version) Record {
	name := v.Subject.String()
	return key{Type: deleteKey, Subject: name}.with(smallValue{Subject: name, Version: v.Number})
}

// RemoveVersions returns the records that delete versions permanently. They preserve the highest ID of the versions'
// contexts, which compaction would otherwise erase.
func (s *State) RemoveVersions(versions ...*Version) (records []Record) {
	marked := map[string]bool{}
	for _, v := range versions {
		if context := v.Subject.Context; !marked[context] {
			marked[context] = true
			records = append(records, putHighest(context, s.HighestID(context)))
		}
		records = append(records, s.tombstones(v.key())...)
	}
	return records
}

// PutConfig returns the records that set a configuration, or remove it if c is nil.
func (s *State) PutConfig(subject Subject, c *Config) []Record {
	k := key{Type: configKey, Subject: subject.String()}
	switch old := s.Config(subject); {
	case bytes.Equal(Encode(old), Encode(c)):
		return nil
	case c == nil:
		return s.tombstones(k)
	}
	return []Record{k.with(struct {
		Subject string `json:"subject,omitempty"`
		*Config
	}{k.Subject, c})}
}

// PutMode returns the records that set a mode, or remove it if m is empty.
func (s *State) PutMode(subject Subject, m Mode) []Record {
	k := key{Type: modeKey, Subject: subject.String()}
	switch m {
	case s.Mode(subject):
		return nil
	case "":
		return s.tombstones(k)
	}
	return []Record{k.with(smallValue{Subject: k.Subject, Mode: m})}
}

// RemoveContext returns the records that remove a context from the list. Its IDs remain reserved.
func (s *State) RemoveContext(context string) []Record {
	if !s.contexts.Get(context) {
		return nil
	}
	return s.tombstones(contextKeyOf(context))
}

// PutLineage returns the records that name the log which is being written, and skip a number of IDs in every context.
// The lineage is the last of them.
func (s *State) PutLineage(lineage string, skip int32) (records []Record) {
	after := func(id int32) int32 { return min(id, MaxNumber-skip) + skip }
	for context := range s.highest.All() {
		records = append(records, putHighest(context, after(s.HighestID(context))))
	}
	k := key{Type: noopKey, Subject: lineageSubject}
	return append(records, k.with(smallValue{Lineage: lineage, Highest: after(s.floor)}))
}

// ReserveIDs returns the records after which a context assigns only IDs above the given one.
func (s *State) ReserveIDs(context string, highest int32) []Record {
	if highest <= s.HighestID(context) {
		return nil
	}
	return []Record{putHighest(context, highest)}
}

func putHighest(context string, id int32) Record {
	return key{Type: noopKey, Subject: Subject{context, highestSubject}.String()}.with(smallValue{Highest: id})
}

// tombstones deletes every spelling of a key. Compaction compares bytes, so the value of an omitted spelling would
// return when the tombstone expires.
func (s *State) tombstones(k key) []Record {
	var records []Record
	s.spellings.EachFrom(&spelling{key: k}, func(other *spelling) bool {
		if other.key == k {
			records = append(records, Record{Key: []byte(other.text)})
		}
		return other.key == k
	})
	return slices.Insert(records, 0, Record{Key: k.encode()})
}
