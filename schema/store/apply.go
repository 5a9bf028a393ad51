package store

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/persistent"
	"github.com/balsa-broker/balsa/schema/format"
)

// Estimates of the memory that an object needs in addition to its strings.
const (
	versionBytes = 448
	entryBytes   = 160
)

// Apply replays one record, and does not retain its bytes. It checks no rule of the registry: other registries have
// other rules, and compaction removes the history that justified a record.
func (s *State) Apply(offset, timestamp int64, r Record) {
	var k struct {
		key
		Seq *int64 `json:"seq"`
	}
	if json.Unmarshal(r.Key, &k) != nil || HasTooManyValues(r.Value) {
		s.Unreadable++
		return
	}
	// Redpanda writes without a lock. A record has lost its race if it is not at the offset that its key expects.
	if k.Seq != nil && *k.Seq != offset && r.Value != nil {
		return
	}
	subject := ParseSubject(k.Subject, "")
	var ok bool
	switch k.Type {
	case schemaKey:
		ok = s.applySchema(&Version{Subject: subject, Number: k.Version, Offset: offset, Timestamp: timestamp}, r.Value)
		s.noteSpelling(key{Type: k.Type, Subject: subject.String(), Version: k.Version}, r)
	case configKey:
		ok = s.applyConfig(subject, r.Value)
		s.noteSpelling(key{Type: k.Type, Subject: subject.String()}, r)
	default:
		ok = s.applyOther(k.key, subject, r)
	}
	if !ok {
		s.Unreadable++
	}
}

// applySchema completes v from the value of its record.
func (s *State) applySchema(v *Version, encoded []byte) (ok bool) {
	if encoded == nil {
		s.remove(s.Version(v.Subject, v.Number))
		return true
	}
	var value schemaValue
	err := json.Unmarshal(encoded, &value)
	if value.ID == nil {
		return false
	}
	s.reserve(v.Subject.Context, *value.ID) // Records may use the ID even if the rest is unreadable.
	if err != nil || v.Subject.Name == "" || v.Number < 1 {
		return false
	}
	value.Type = cmp.Or(value.Type, format.Avro)
	v.Content, v.ID, v.Deleted = value.Content, *value.ID, value.Deleted
	v.GUID, v.Summary = v.Content.GUID(), new(atomic.Pointer[Summary])
	s.remove(s.Version(v.Subject, v.Number))
	s.add(v)
	if v.Subject.Context != "" {
		put(s, &s.contexts, v.Subject.Context, true)
	}
	return true
}

func (s *State) applyConfig(subject Subject, encoded []byte) (ok bool) {
	var c *Config
	if encoded != nil && json.Unmarshal(encoded, &c) != nil {
		return false
	}
	s.Bytes += int64(len(Encode(c)) - len(Encode(s.Config(subject))))
	put(s, &s.configs, subject.String(), c)
	return true
}

func (s *State) applyOther(k key, subject Subject, r Record) (ok bool) {
	var value smallValue
	if r.Value != nil && json.Unmarshal(r.Value, &value) != nil {
		return k.Type == noopKey
	}
	switch k.Type {
	case modeKey:
		s.Bytes += int64(len(value.Mode) - len(s.Mode(subject)))
		put(s, &s.modes, subject.String(), value.Mode)
		s.noteSpelling(key{Type: k.Type, Subject: subject.String()}, r)
	case contextKey:
		if k.Context != "" && k.Context != "." {
			put(s, &s.contexts, k.Context, r.Value != nil)
			s.noteSpelling(contextKeyOf(k.Context), r)
		}
	case deleteKey:
		for _, v := range slices.Collect(s.versionsUpTo(subject, value.Version, false)) {
			s.remove(v)
			s.add(v.AsDeleted())
		}
	case clearKey, "CLEAR_SUBJECTS":
		for _, v := range slices.Collect(s.Within(subject)) {
			if v.Deleted && r.Value != nil {
				s.remove(v)
			}
		}
	case noopKey:
		switch subject.Name {
		case highestSubject:
			s.reserve(subject.Context, value.Highest)
		case lineageSubject:
			s.Lineage, s.floor = value.Lineage, max(s.floor, value.Highest)
		}
	default:
		return false
	}
	return true
}

// AsDeleted returns a soft-deleted copy.
func (v *Version) AsDeleted() *Version {
	deleted := *v
	deleted.Deleted = true
	return &deleted
}

func (s *State) reserve(context string, id int32) {
	if id > s.highest.Get(context) {
		put(s, &s.highest, context, id)
	}
}

// put sets an entry in a map of s, or deletes it if the value is zero.
func put[V comparable](s *State, m *persistent.Sorted[V], name string, value V) {
	before := m.Len()
	var zero V
	if value == zero {
		m.Delete(name)
	} else {
		m.Set(name, value)
	}
	s.Bytes += int64((m.Len() - before) * (len(name) + entryBytes))
}

func (s *State) noteSpelling(k key, r Record) {
	if bytes.Equal(r.Key, k.encode()) {
		return
	}
	other, before := &spelling{k, string(r.Key)}, s.spellings.Len()
	if r.Value == nil {
		s.spellings.Delete(other)
	} else {
		s.spellings.Add(other)
	}
	s.Bytes += int64((s.spellings.Len() - before) * (2*len(r.Key) + entryBytes))
}

func (s *State) add(v *Version) {
	s.subjects.Add((*bySubject)(v))
	s.ids.Add((*byID)(v))
	s.guids.Add((*byGUID)(v))
	s.offsets.Add((*byOffset)(v))
	if !v.Deleted {
		s.live.Add((*bySubject)(v))
	}
	for _, r := range v.References {
		s.edges.Add(&edge{ParseSubject(r.Subject, v.Subject.Context), r.Version, v})
	}
	s.Bytes += v.size()
}

// remove undoes add. v may be nil.
func (s *State) remove(v *Version) {
	if v == nil {
		return
	}
	s.subjects.Delete((*bySubject)(v))
	s.ids.Delete((*byID)(v))
	s.guids.Delete((*byGUID)(v))
	s.offsets.Delete((*byOffset)(v))
	s.live.Delete((*bySubject)(v))
	for _, r := range v.References {
		s.edges.Delete(&edge{ParseSubject(r.Subject, v.Subject.Context), r.Version, v})
	}
	s.Bytes -= v.size()
}

func (v *Version) size() int64 {
	return int64(versionBytes + len(v.Subject.Context) + len(v.Subject.Name) + v.Size())
}

// Size estimates the memory of the content in bytes.
func (c *Content) Size() int {
	size := len(c.Type) + len(c.Text) + len(c.Metadata) + len(c.RuleSet)
	for _, r := range c.References {
		size += entryBytes + len(r.Name) + len(r.Subject)
	}
	return size
}
