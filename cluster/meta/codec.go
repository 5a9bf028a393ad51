package meta

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// ErrCorrupt means that an encoding is truncated, too long, or has impossible counts.
var ErrCorrupt = errors.New("meta: corrupt encoding")

// ErrTooNew means that a newer version of Balsa wrote the encoding.
var ErrTooNew = errors.New("meta: written by a newer version")

// writer encodes values so that equal values have equal encodings. Integers are varints (zigzag if signed), random
// identifiers are 8 bytes big-endian, strings and lists begin with their length, and maps are sorted by key.
type writer struct {
	b    []byte
	sink *sink // if set, it receives b in pieces
}

func (w *writer) byte(v byte)      { w.b = append(w.b, v) }
func (w *writer) uvarint(v uint64) { w.b = binary.AppendUvarint(w.b, v) }
func (w *writer) varint(v int64)   { w.b = binary.AppendVarint(w.b, v) }
func (w *writer) fixed64(v uint64) { w.b = binary.BigEndian.AppendUint64(w.b, v) }

func (w *writer) bool(v bool) { w.flags(v) }

func (w *writer) string(s string) {
	w.uvarint(uint64(len(s)))
	w.b = append(w.b, s...)
	if w.sink != nil && len(w.b) >= pieceBytes {
		w.flush()
	}
}

func (w *writer) nodes(nodes []int32) { writeList(w, nodes, w.int32) }

func (w *writer) int32(n int32) { w.varint(int64(n)) }

func (w *writer) topicID(id TopicID) { w.b = append(w.b, id[:]...) }

// writeList writes the number of elements, and then each element.
func writeList[T any](w *writer, list []T, element func(T)) {
	w.uvarint(uint64(len(list)))
	for _, e := range list {
		element(e)
	}
}

// writeMap writes the number of entries, and then each key and value in the order of the keys.
func writeMap[V any](w *writer, m map[string]V, value func(V)) {
	w.uvarint(uint64(len(m)))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		w.string(k)
		value(m[k])
	}
}

// writeChanges writes a map whose nil values mean "remove".
func writeChanges[V any](w *writer, m map[string]*V, value func(V)) {
	writeMap(w, m, func(v *V) {
		w.bool(v != nil)
		if v != nil {
			value(*v)
		}
	})
}

// flags writes one byte, in which bit i is set if bits[i] is true.
func (w *writer) flags(bits ...bool) {
	var flags byte
	for i, set := range bits {
		if set {
			flags |= 1 << i
		}
	}
	w.byte(flags)
}

func (w *writer) strings(m map[string]string) { writeMap(w, m, w.string) }

func (w *writer) changes(m map[string]*string) { writeChanges(w, m, w.string) }

// reader decodes untrusted input. It never panics, allocates at most a small multiple of the input's size, and keeps
// the first error.
type reader struct {
	binfields.Reader
	what string // the first invalid field, if any

	later      [][]byte // the pieces of the input that follow Rest
	laterBytes int
}

func newReader(b []byte) *reader { return &reader{Rest: b} }

func (r *reader) fail(what string) {
	r.what = cmp.Or(r.what, what)
	r.Fail()
}

func (r *reader) bool() bool {
	v := r.Byte()
	if v > 1 {
		r.fail("bool")
	}
	return v == 1
}

// uvarint accepts only the shortest form, so that a value has one encoding.
func (r *reader) uvarint() uint64 {
	r.need(binary.MaxVarintLen64)
	b := r.Rest
	v := r.Uvarint()
	if n := len(b) - len(r.Rest); n > 1 && b[n-1] == 0 {
		r.fail("uvarint")
		return 0
	}
	return v
}

func (r *reader) varint() int64 {
	u := r.uvarint()
	return int64(u>>1) ^ -int64(u&1)
}

func (r *reader) int32() int32 {
	v := r.varint()
	if v != int64(int32(v)) {
		r.fail("int32")
		return 0
	}
	return int32(v)
}

func (r *reader) string() string { return string(r.Bytes(r.count(1))) }

// commonSettings holds the names and values of the settings that nearly every queue has.
var commonSettings = func() map[string]string {
	common := map[string]string{}
	for name, value := range (&Queue{}).TopicConfigs() {
		common[name], common[value] = name, value
	}
	for _, s := range []string{QueueConfig, "flush.policy", "replicated"} {
		common[s] = s
	}
	return common
}()

// setting reads the name or the value of a setting. All topics share one copy of a common string.
func (r *reader) setting() string {
	b := r.Bytes(r.count(1))
	if s, ok := commonSettings[string(b)]; ok {
		return s
	}
	return string(b)
}

// count reads a list's length; each element takes at least size bytes.
func (r *reader) count(size int) int {
	n := r.uvarint()
	if r.Bad || n > uint64((len(r.Rest)+r.laterBytes)/size) {
		r.Fail()
		return 0
	}
	return int(n)
}

func (r *reader) topicID() (t TopicID) {
	copy(t[:], r.Bytes(len(t)))
	return t
}

func (r *reader) nodes() []int32 { return readList(r, 1, r.int32) }

func (r *reader) assignment() [][]int32 { return readList(r, 1, r.nodes) }

func (w *writer) assignment(parts [][]int32) { writeList(w, parts, w.nodes) }

// readList reads a list whose elements take at least size bytes each. The result is never nil.
func readList[T any](r *reader, size int, element func() T) []T {
	list := make([]T, r.count(size))
	for i := range list {
		list[i] = element()
	}
	return list
}

// readListOrNil is like readList, but returns nil for an empty list.
func readListOrNil[T any](r *reader, size int, element func() T) []T {
	if list := readList(r, size, element); len(list) > 0 {
		return list
	}
	return nil
}

// readMap reads a map whose entries take at least size bytes each. It rejects keys that are out of order, so that a map
// has only one encoding. The result is never nil.
func readMap[V any](r *reader, size int, value func() V) map[string]V {
	n := r.count(size)
	m := make(map[string]V, n)
	last := ""
	for i := 0; i < n && !r.Bad; i++ {
		k := r.setting()
		if i > 0 && k <= last {
			r.fail("map order")
		}
		m[k], last = value(), k
	}
	return m
}

func readChanges[V any](r *reader, value func() V) map[string]*V {
	return readMap(r, 2, func() *V {
		if !r.bool() {
			return nil
		}
		return new(value())
	})
}

func (r *reader) strings() map[string]string { return readMap(r, 2, r.setting) }

func (r *reader) changes() map[string]*string { return readChanges(r, r.string) }

// end returns the first error. Trailing bytes are an error too.
func (r *reader) end() error {
	if !r.Bad && len(r.Rest)+r.laterBytes > 0 {
		r.fail("trailing bytes")
	}
	if r.Bad {
		return fmt.Errorf("%w: %s", ErrCorrupt, cmp.Or(r.what, "cut short"))
	}
	return nil
}
