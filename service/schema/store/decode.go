package store

import (
	"bytes"
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// decodedTogether is how many entries one goroutine decodes.
const decodedTogether = 256

// Entry is a record in the topic.
type Entry struct {
	Record
	Offset, Timestamp int64
}

// decoded is the part of an entry's meaning that does not depend on a State.
type decoded struct {
	Record
	readable bool // if it is false, no other field is set
	outraced bool
	key      key
	subject  Subject
	spelled  bool // the key's bytes differ from key.encode

	// These are set for a SCHEMA record, as far as its value is readable.
	id      *int32
	version *Version
}

// decodeAll yields the entries in order. Decoding takes two thirds of the time to load a topic, so it runs in parallel.
func decodeAll(entries []Entry) iter.Seq[*decoded] {
	var parts []chan []decoded
	for some := range slices.Chunk(entries, decodedTogether) {
		done := make(chan []decoded, 1)
		parts = append(parts, done)
		go func() {
			list := make([]decoded, len(some))
			for i, e := range some {
				list[i] = decode(e)
			}
			done <- list
		}()
	}
	return func(yield func(*decoded) bool) {
		for _, done := range parts {
			list := <-done
			for i := range list {
				if !yield(&list[i]) {
					return
				}
			}
		}
	}
}

func decode(e Entry) decoded {
	if len(e.Value) == 0 { // Karapace deletes a key with an empty value.
		e.Value = nil
	}
	var k struct {
		key
		Seq *int64 `json:"seq"`
	}
	if json.Unmarshal(e.Key, &k) != nil || HasTooManyValues(e.Value) {
		return decoded{}
	}
	d := decoded{Record: e.Record, readable: true, subject: ParseSubject(k.Subject, "")}
	// Redpanda writes without a lock. A record has lost its race if it is not at the offset that its key expects.
	d.outraced = k.Seq != nil && *k.Seq != e.Offset && e.Value != nil
	d.key = key{Type: k.Type, Subject: d.subject.String()}
	switch k.Type {
	case contextKey:
		d.key = contextKeyOf(k.Context)
	case schemaKey:
		d.key.Version = k.Version
		d.decodeVersion(e)
	}
	d.spelled = !bytes.Equal(e.Key, d.key.encode())
	return d
}

func (d *decoded) decodeVersion(e Entry) {
	var value schemaValue
	err := json.Unmarshal(e.Value, &value)
	d.id = value.ID
	if err != nil || d.id == nil || d.subject.Name == "" || d.key.Version < 1 {
		return
	}
	value.Type = cmp.Or(value.Type, format.Avro)
	d.version = &Version{
		Content: value.Content, Subject: d.subject, Number: d.key.Version, ID: *d.id, GUID: value.GUID(),
		Deleted: value.Deleted, Offset: e.Offset, Timestamp: e.Timestamp, Summary: new(atomic.Pointer[Summary]),
	}
}
