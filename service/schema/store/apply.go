package store

import (
	"encoding/json"
	"slices"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// Estimates of the memory that an object needs in addition to its strings.
const (
	versionBytes = 448
	entryBytes   = 160
)

// Apply replays entries, and does not retain their bytes. It checks no rule of the registry: other registries have
// other rules, and compaction removes the history that justified a record.
func (s *State) Apply(entries ...Entry) {
	for d := range decodeAll(entries) {
		if !d.readable || (!d.outraced && !s.apply(d)) {
			s.Unreadable++
		}
	}
}

func (s *State) apply(d *decoded) (ok bool) {
	s.noteSpelling(d)
	switch d.key.Type {
	case schemaKey:
		return s.applySchema(d)
	case configKey:
		return s.applyConfig(d.subject, d.Value)
	}
	return s.applyOther(d.key, d.subject, d.Record)
}

func (s *State) applySchema(d *decoded) (ok bool) {
	if d.id != nil {
		s.reserve(d.subject.Context, *d.id) // Records may use the ID even if the rest is unreadable.
	}
	if d.version == nil && d.Value != nil {
		return false
	}
	s.remove(s.Version(d.subject, d.key.Version))
	if d.version != nil {
		s.add(d.version)
		if d.subject.Context != "" {
			put(s, &s.contexts, d.subject.Context, true)
		}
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
	case contextKey:
		if k.Context != "" && k.Context != "." {
			put(s, &s.contexts, k.Context, r.Value != nil)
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

// noteSpelling tracks the spellings of the keys for which Balsa writes tombstones.
func (s *State) noteSpelling(d *decoded) {
	if !d.spelled || !slices.Contains([]string{schemaKey, configKey, modeKey, contextKey}, d.key.Type) {
		return
	}
	other, before := &spelling{d.key, string(d.Key)}, s.spellings.Len()
	if d.Value == nil {
		s.spellings.Delete(other)
	} else {
		s.spellings.Add(other)
	}
	s.Bytes += int64((s.spellings.Len() - before) * (2*len(d.Key) + entryBytes))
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
