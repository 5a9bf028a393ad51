package record

import (
	"encoding/binary"
	"slices"
)

// ExcerptBytes is how much of a key, a value or a header's value ValidateOptions.Visit is certain to receive.
const ExcerptBytes = 32

// excerpt collects the beginnings of the fields of a record that is too large to buffer.
type excerpt struct {
	names   []string // of the headers to keep, each shorter than ExcerptBytes
	headers [][]byte // the last header with each name, encoded
	field   []byte   // the beginning of the field that was read last; nil if it was null
	buf     [ExcerptBytes]byte
}

func newExcerpt(names []string) *excerpt {
	return &excerpt{names: names, headers: make([][]byte, len(names))}
}

// peek copies the beginning of the field at the walker's position, without consuming it. The size of null is -1.
func (e *excerpt) peek(w *walker, size int) {
	if size < 0 {
		e.field = nil
		return
	}
	size = min(size, ExcerptBytes)
	for w.n-w.r < size && w.more() {
	}
	e.field = e.buf[:copy(e.buf[:size], w.buf[w.r:w.n])]
}

// take returns a copy of the last field, which was not null. e may be nil.
func (e *excerpt) take() []byte {
	if e == nil {
		return nonNull
	}
	return slices.Clone(e.field)
}

// wanted returns the index of the last field in e.names, or -1. e may be nil.
func (e *excerpt) wanted() int {
	if e == nil {
		return -1
	}
	return slices.IndexFunc(e.names, func(name string) bool { return name == string(e.field) })
}

// keepHeader stores the last field as the value of the header e.names[i].
func (e *excerpt) keepHeader(i int) {
	size := int64(len(e.field))
	if e.field == nil {
		size = -1
	}
	b := append(binary.AppendVarint(e.headers[i][:0], int64(len(e.names[i]))), e.names[i]...)
	e.headers[i] = append(binary.AppendVarint(b, size), e.field...)
}

// addHeaders gives a record the headers that were kept.
func (e *excerpt) addHeaders(r *Record) {
	for _, h := range e.headers {
		if h != nil {
			r.headers = append(r.headers, h...)
			r.NumHeaders++
		}
	}
}
