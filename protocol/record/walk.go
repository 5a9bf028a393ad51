package record

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
)

// Record is one record of a batch. Key, Value and the headers alias a buffer that is reused for the next record.
//
//	length              varint, of all that follows
//	attributes          int8
//	timestamp delta     varlong
//	offset delta        varint
//	key                 varint length (-1: null), bytes
//	value               varint length (-1: null), bytes
//	headers             varint count, each: key (varint length, bytes), value (varint length or -1, bytes)
type Record struct {
	Offset    int64
	Timestamp int64
	Key       []byte // nil: null
	Value     []byte // nil: null
	// OffsetDelta and TimestampDelta are the values as encoded in the record.
	OffsetDelta    int32
	TimestampDelta int64
	NumHeaders     int
	headers        []byte
}

// Header is a record header. Its slices alias the record's buffer.
type Header struct{ Key, Value []byte }

// Headers calls f with each header until f returns false. The headers were validated when the record was parsed.
func (r *Record) Headers(f func(Header) bool) {
	b := r.headers
	for range r.NumHeaders {
		var h Header
		var n int
		h.Key, n = lengthBytes(b)
		b = b[n:]
		h.Value, n = lengthBytes(b)
		b = b[n:]
		if !f(h) {
			return
		}
	}
}

// lengthBytes reads a validated length-prefixed field. Null gives nil.
func lengthBytes(b []byte) ([]byte, int) {
	l, n := uvarint(b, anyVarint)
	size := int(unzigzag(l))
	if size < 0 {
		return nil, n
	}
	return b[n : n+size : n+size], n + size
}

// Limits restrict the memory and work for iterating over a batch's records. Zero values select the defaults.
type Limits struct {
	// MaxRecordBytes is the size of the largest record that is buffered whole (default 128 MiB).
	MaxRecordBytes int
	// MaxDecompressedBytes limits the decompressed size of a batch (default 512 MiB). It does not apply to uncompressed
	// batches.
	MaxDecompressedBytes int64
}

// maxHeaders limits the total number of headers in those records of a batch that are too large to buffer. A batch of a
// few kilobytes can expand to half a gigabyte of empty headers, which would take seconds to parse.
const maxHeaders = 1 << 20

const (
	defaultMaxRecord       = 128 << 20
	defaultMaxDecompressed = 512 << 20
)

func (l Limits) orDefault() Limits {
	if l.MaxRecordBytes <= 0 {
		l.MaxRecordBytes = defaultMaxRecord
	}
	if l.MaxDecompressedBytes <= 0 {
		l.MaxDecompressedBytes = defaultMaxDecompressed
	}
	return l
}

// ForEach calls f with each record of b, in order, until f returns false. b must have passed Check. The record and its
// slices are valid only during the call.
//
// A compressed batch needs a decoder, and a buffer of windowSize bytes or of the size of the largest record. The number
// of decoders is limited, so f must not wait for another ForEach or Validate.
func ForEach(b Batch, limits Limits, f func(*Record) bool) error {
	return forEach(b, limits, true, f)
}

// Scan is ForEach for callers that need only offsets and timestamps. Compressed records larger than windowSize are
// reported without key, value and headers, so memory stays bounded.
func Scan(b Batch, limits Limits, f func(*Record) bool) error {
	return forEach(b, limits, false, f)
}

func forEach(b Batch, limits Limits, whole bool, f func(*Record) bool) error {
	w := walker{batch: b, limits: limits.orDefault(), whole: whole, varint: anyVarint}
	return w.run(func(r *Record) bool {
		r.Offset = b.BaseOffset() + int64(r.OffsetDelta)
		if b.LogAppendTime() {
			r.Timestamp = b.MaxTimestamp()
		} else {
			r.Timestamp = b.BaseTimestamp() + r.TimestampDelta
		}
		return f(r)
	})
}

// walker iterates over the records of one batch. It reads an uncompressed payload in place. It reads a compressed
// payload through a buffer (the window), which grows to the size of a record only if the field whole is set.
type walker struct {
	batch  Batch
	limits Limits
	whole  bool  // buffer records larger than the window; otherwise skip their content
	bound  bool  // reject records above Limits.MaxRecordBytes even when skipping them
	most   int64 // records larger than this many bytes are invalid; 0: no limit
	// varint is the maximum length in bytes of a varint other than the timestamp delta. Java accepts at most javaVarint
	// bytes, but stored batches may have longer varints.
	varint int
	// If sought is not empty, the walker sets the field found when a record's first header has that name.
	sought string
	found  bool
	// If excerpts is set, a skipped record keeps the beginnings of its key, its value and the headers named in kept.
	excerpts bool
	kept     []string

	src     io.Reader // nil if the batch is uncompressed and entirely in w.buf
	buf     []byte    // the window; buf[r:n] is unread
	r, n    int
	raw     []byte // the last parsed record, including its length
	headers int64  // number of headers in the skipped records
	left    int64  // decompressed bytes still allowed
	eof     bool
	srcErr  error
}

const (
	javaVarint = binary.MaxVarintLen32
	anyVarint  = binary.MaxVarintLen64
)

// nonNull represents a key or value whose content was skipped.
var nonNull = []byte{}

func (w *walker) run(f func(*Record) bool) error {
	codec := w.batch.Codec()
	if codec == CodecNone {
		w.buf, w.n, w.eof = w.batch.Records(), len(w.batch.Records()), true
	} else {
		d, err := openDecoder(codec, w.batch.Records())
		if err != nil {
			return err
		}
		w.src, w.buf, w.left = d.stream, d.window[:], w.limits.MaxDecompressedBytes
		defer d.release()
	}
	var rec Record
	for i := range w.batch.Count() {
		if err := w.next(&rec); err != nil {
			return fmt.Errorf("record %d: %w", i, err)
		}
		if !f(&rec) {
			return nil
		}
	}
	if w.r < w.n || w.more() {
		return fmt.Errorf("%w: bytes after the last of %d records", ErrInvalid, w.batch.Count())
	}
	return w.srcErr
}

// next parses the next record.
func (w *walker) next(rec *Record) error {
	for w.n-w.r < anyVarint && w.more() {
	}
	v, ln := uvarint(w.buf[w.r:w.n], w.varint)
	size := unzigzag(v)
	if ln <= 0 || size < 0 || size > math.MaxInt32 {
		return w.malformed("length")
	}
	if w.most > 0 && size > w.most {
		return fmt.Errorf("%w: a record of %d bytes, the limit is %d (max.decompressed.message.bytes)",
			ErrInvalid, size, w.most)
	}
	total := ln + int(size)
	if w.n-w.r < total {
		if w.eof {
			return w.malformed("cut off")
		}
		if total > len(w.buf) {
			if (w.whole || w.bound) && size > int64(w.limits.MaxRecordBytes) {
				return fmt.Errorf("%w: a record of %d bytes", ErrTooLarge, size)
			}
			if !w.whole {
				w.r += ln
				return w.skipLarge(rec, int(size))
			}
		}
		// Grow the buffer as bytes arrive, not to the claimed length.
		for w.n-w.r < total {
			if w.r > 0 && total > len(w.buf)-w.r {
				w.n = copy(w.buf, w.buf[w.r:w.n])
				w.r = 0
			}
			if w.n == len(w.buf) {
				grown := make([]byte, min(2*len(w.buf), max(total, len(w.buf)+1)))
				w.n = copy(grown, w.buf[:w.n])
				w.buf = grown
			}
			if !w.more() {
				return w.malformed("cut off")
			}
		}
	}
	w.raw = w.buf[w.r : w.r+total]
	b := w.raw[ln:]
	w.r += total
	if !parseRecord(b, rec, w.varint) {
		return w.malformed("fields do not add up")
	}
	if rec.NumHeaders > 0 {
		w.seek(rec.headers)
	}
	return nil
}

// seek notes a record's first header, which is at the start of b. It sets w.found if that has the name w.sought.
func (w *walker) seek(b []byte) {
	if w.sought == "" {
		return
	}
	length, n := uvarint(b, w.varint)
	if n > 0 && unzigzag(length) == int64(len(w.sought)) && len(b) >= n+len(w.sought) && string(b[n:n+len(w.sought)]) == w.sought {
		w.found = true
	}
}

func (w *walker) malformed(what string) error {
	if w.srcErr != nil {
		return w.srcErr
	}
	return fmt.Errorf("%w: record %s", ErrInvalid, what)
}

// more reads from the stream into w.buf. It returns false at the end of the stream, or after an error, which it stores
// in w.srcErr.
func (w *walker) more() bool {
	if w.eof {
		return false
	}
	if w.r == w.n {
		w.r, w.n = 0, 0
	} else if w.n == len(w.buf) && w.r > 0 {
		w.n = copy(w.buf, w.buf[w.r:w.n])
		w.r = 0
	}
	if w.n == len(w.buf) {
		return false
	}
	for range 64 {
		n, err := w.src.Read(w.buf[w.n:])
		w.left -= int64(n)
		if w.left < 0 {
			w.eof = true
			w.srcErr = fmt.Errorf("%w: decompresses to more than %d bytes", ErrTooLarge, w.limits.MaxDecompressedBytes)
			return false
		}
		if err != nil {
			w.eof = true
			if err != io.EOF {
				w.srcErr = decodeError(err)
				return false
			}
		}
		w.n += n
		if n > 0 || w.eof {
			return n > 0
		}
	}
	w.eof = true
	w.srcErr = fmt.Errorf("%w: %w", ErrInvalid, io.ErrNoProgress)
	return false
}

// skipLarge validates the fields of a record that does not fit the window, without buffering it.
func (w *walker) skipLarge(rec *Record, size int) error {
	left := size
	get := func(most int) (int64, bool) {
		for w.n-w.r < anyVarint && w.more() {
		}
		v, n := uvarint(w.buf[w.r:w.n], most)
		if n <= 0 || n > left {
			return 0, false
		}
		w.r += n
		left -= n
		return unzigzag(v), true
	}
	skip := func(n int) bool {
		if n > left {
			return false
		}
		left -= n
		for n > 0 {
			if w.r == w.n && !w.more() {
				return false
			}
			k := min(n, w.n-w.r)
			w.r += k
			n -= k
		}
		return true
	}
	var e *excerpt
	if w.excerpts {
		e = newExcerpt(w.kept)
	}
	field := func(null bool) (isNull, ok bool) {
		n, ok := get(w.varint)
		if !ok || n < -1 || (n == -1 && !null) || n > int64(left) {
			return false, false
		}
		if e != nil {
			e.peek(w, int(n))
		}
		if n == -1 {
			return true, true
		}
		return false, skip(int(n))
	}
	*rec = Record{}
	if !skip(1) {
		return w.malformed("cut off")
	}
	ts, ok1 := get(anyVarint)
	off, ok2 := get(w.varint)
	rec.TimestampDelta, rec.OffsetDelta = ts, int32(off)
	if !ok1 || !ok2 || off != int64(int32(off)) {
		return w.malformed("fields do not add up")
	}
	if null, ok := field(true); !ok {
		return w.malformed("key")
	} else if !null {
		rec.Key = e.take()
	}
	if null, ok := field(true); !ok {
		return w.malformed("value")
	} else if !null {
		rec.Value = e.take()
	}
	count, ok := get(w.varint)
	if !ok || count < 0 || count > int64(left)/2 {
		return w.malformed("headers")
	}
	w.headers += count
	if w.headers > maxHeaders {
		return fmt.Errorf("%w: %d headers", ErrTooLarge, w.headers)
	}
	if count > 0 {
		for w.n-w.r < anyVarint+len(w.sought) && w.more() {
		}
		w.seek(w.buf[w.r:w.n])
	}
	for range count {
		if _, ok := field(false); !ok {
			return w.malformed("headers")
		}
		wanted := e.wanted()
		if _, ok := field(true); !ok {
			return w.malformed("headers")
		}
		if wanted >= 0 {
			e.keepHeader(wanted)
		}
	}
	if e != nil {
		e.addHeaders(rec)
	}
	if left != 0 {
		return w.malformed("fields do not add up")
	}
	return nil
}

// parseRecord parses the fields that follow a record's length. They must fill b exactly. The argument most is the
// maximum length of a varint in bytes (walker.varint).
func parseRecord(b []byte, rec *Record, most int) bool {
	if len(b) < 6 {
		return false
	}
	p := 1
	var v uint64
	var n int
	// A one-byte varint is decoded inline, so that the compiler keeps the parser's variables in registers.
	if c := b[p]; c < 0x80 {
		v, n = uint64(c), 1
	} else if v, n = uvarint(b[p:], anyVarint); n <= 0 {
		return false
	}
	p += n
	rec.TimestampDelta = unzigzag(v)

	if v, n = uvarint(b[p:], most); n <= 0 {
		return false
	}
	p += n
	off := unzigzag(v)
	if off != int64(int32(off)) {
		return false
	}
	rec.OffsetDelta = int32(off)

	if v, n = uvarint(b[p:], most); n <= 0 {
		return false
	}
	p += n
	size := unzigzag(v)
	switch {
	case size >= 0:
		if size > int64(len(b)-p) {
			return false
		}
		rec.Key = b[p : p+int(size) : p+int(size)]
		p += int(size)
	case size == -1:
		rec.Key = nil
	default:
		return false
	}

	if v, n = uvarint(b[p:], most); n <= 0 {
		return false
	}
	p += n
	size = unzigzag(v)
	switch {
	case size >= 0:
		if size > int64(len(b)-p) {
			return false
		}
		rec.Value = b[p : p+int(size) : p+int(size)]
		p += int(size)
	case size == -1:
		rec.Value = nil
	default:
		return false
	}

	if p < len(b) && b[p] == 0 { // no headers
		rec.NumHeaders, rec.headers = 0, nil
		return p+1 == len(b)
	}
	return parseHeaders(b[p:], rec, most)
}

func parseHeaders(b []byte, rec *Record, most int) bool {
	v, p := uvarint(b, most)
	if p <= 0 {
		return false
	}
	count := unzigzag(v)
	if count < 0 || count > int64(len(b))/2 {
		return false
	}
	rec.NumHeaders, rec.headers = int(count), b[p:]
	for range count {
		v, n := uvarint(b[p:], most)
		if n <= 0 {
			return false
		}
		p += n
		v = uint64(unzigzag(v))
		if v > uint64(len(b)-p) { // also rejects a null key, because -1 converts to a huge length
			return false
		}
		p += int(v)
		v, n = uvarint(b[p:], most)
		if n <= 0 {
			return false
		}
		p += n
		if size := unzigzag(v); size >= 0 {
			if size > int64(len(b)-p) {
				return false
			}
			p += int(size)
		} else if size != -1 {
			return false
		}
	}
	return p == len(b)
}

// uvarint is binary.Uvarint with a fast path for short values. The result n is <= 0 if b is truncated, or if the varint
// has more bytes than the argument most allows.
func uvarint(b []byte, most int) (v uint64, n int) {
	if len(b) > 1 {
		if b[0] < 0x80 {
			return uint64(b[0]), 1
		}
		if b[1] < 0x80 {
			return uint64(b[0]&0x7f) | uint64(b[1])<<7, 2
		}
	}
	v, n = binary.Uvarint(b)
	if n > most {
		return 0, -n
	}
	return v, n
}

func unzigzag(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }
