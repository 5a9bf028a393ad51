package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

const (
	tailBuffer = 256 << 10
	// maxConfig limits the size of a configuration or gap frame. A larger one is treated as a bad frame.
	maxConfig = 16 << 20
)

// tail reads and verifies the frames of a segment file.
type tail struct {
	f          vfs.File
	size       int64
	hole       int64 // trailing bytes that the file system reports as a hole; a frame may end in them
	headerSize int64
	read       *int64

	buf   []byte
	start int64 // the file position of the buffered bytes in t.have
	have  []byte
}

// data returns the position at which the trailing hole begins.
func (t *tail) data() int64 { return t.size - t.hole }

// continuesAt reports whether the file may have a frame at pos. File systems have reported written data as a hole, so
// the hole counts only if a frame's header would consist of zeros. Otherwise it is disregarded from then on.
func (t *tail) continuesAt(pos int64) (bool, error) {
	if pos >= t.data() && pos < t.size {
		var head, zeros [record.HeaderSize]byte
		n, err := t.f.ReadAt(head[:], pos)
		if unlessEOF(err) != nil {
			return false, fmt.Errorf("read at %d: %w", pos, err)
		}
		*t.read += int64(n)
		if head != zeros {
			t.hole = 0
		}
	}
	return pos < t.data(), nil
}

// view returns n bytes at pos, or fewer at the end of the file. n must not exceed tailBuffer. The result is valid until
// the next call.
func (t *tail) view(pos int64, n int) ([]byte, error) {
	n = int(min(int64(n), t.size-pos))
	if off := pos - t.start; off >= 0 && off+int64(n) <= int64(len(t.have)) {
		return t.have[off : off+int64(n)], nil
	}
	ahead := min(tailBuffer, t.data()-pos)
	if ahead < int64(n) { // the request reaches into the hole
		ahead = min(tailBuffer, t.size-pos)
	}
	if int64(len(t.buf)) < ahead { // sized on demand: thousands of logs have little more than a header
		t.buf = make([]byte, ahead)
	}
	k, err := t.f.ReadAt(t.buf[:ahead], pos)
	if k < n {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, fmt.Errorf("read at %d: %w", pos, err)
	}
	*t.read += int64(k)
	t.start, t.have = pos, t.buf[:k]
	return t.have[:n], nil
}

// rewrite writes the verified byte range [from, to) again in place, so that the next sync must write it to the disk.
func (t *tail) rewrite(from, to int64) error {
	buf := make([]byte, tailBuffer)
	for at := from; at < to; {
		n := min(int64(len(buf)), to-at)
		if k, err := t.f.ReadAt(buf[:n], at); int64(k) < n {
			return fmt.Errorf("read at %d: %w", at, err)
		}
		if _, err := t.f.WriteAt(buf[:n], at); err != nil {
			return fmt.Errorf("write again at %d: %w", at, err)
		}
		at += n
	}
	return nil
}

// header parses the file's header. It returns errBadFrame if that is invalid.
func (t *tail) header() (fileHeader, error) {
	b, err := t.view(0, maxHeader)
	if errors.Is(err, io.ErrUnexpectedEOF) { // the file has shrunk
		err = fmt.Errorf("%w: %w", errBadFrame, err)
	}
	if err != nil {
		return fileHeader{}, err
	}
	h, n, err := parseHeader(b)
	t.headerSize = int64(n)
	if err != nil {
		return h, fmt.Errorf("%w: %w", errBadFrame, err)
	}
	return h, nil
}

// verify checks the whole frame at c, including its CRC, given the current term. It returns the entry without Header
// and Payload, or errBadFrame.
func (t *tail) verify(c cursor, term uint64) (e Entry, err error) {
	bad := func(err error) (Entry, error) {
		return Entry{}, fmt.Errorf("%w at position %d: %w", errBadFrame, c.pos, err)
	}
	b, err := t.view(c.pos, record.HeaderSize)
	if err != nil {
		return Entry{}, err
	}
	if e, err = parseHead(b); err != nil {
		return bad(err)
	}
	if err := c.accepts(&e, t.size); err != nil {
		return bad(err)
	}
	if err := follows(Entry{Term: term, NextOffset: c.offset}, e); err != nil {
		return bad(err)
	}
	e.Index = c.index
	ok, err := t.checksum(c.pos, e)
	if err != nil {
		return Entry{}, err
	}
	if !ok {
		return bad(errors.New("CRC"))
	}
	return e, nil
}

// frame is like verify, but also returns the header of a batch and the payload of a configuration or gap.
func (t *tail) frame(c cursor, term uint64) (Entry, error) {
	var head [record.HeaderSize]byte
	b, err := t.view(c.pos, record.HeaderSize)
	if err != nil {
		return Entry{}, err
	}
	n := copy(head[:], b)
	e, err := t.verify(c, term)
	if err != nil {
		return Entry{}, err
	}
	if e.Type == Batch {
		e.Header = append([]byte(nil), head[:n]...)
	}
	if e.Type == Configuration || e.Type == Gap {
		if e.Size > maxConfig {
			return Entry{}, fmt.Errorf("%w at position %d: %v of %d bytes", errBadFrame, c.pos, e.Type, e.Size)
		}
		e.Payload = make([]byte, e.Size-reservedSize)
		if n, err := t.f.ReadAt(e.Payload, c.pos+reservedSize); n < len(e.Payload) {
			return Entry{}, err
		}
	}
	if e.Type == Gap {
		if _, err := ParseGap(e); err != nil {
			return Entry{}, fmt.Errorf("%w at position %d: %w", errBadFrame, c.pos, errGap)
		}
	}
	return e, nil
}

// checksum verifies the CRC of frame e at pos. It reads in pieces, so a corrupt length cannot cause a large allocation.
func (t *tail) checksum(pos int64, e Entry) (bool, error) {
	b, err := t.view(pos, 21)
	if err != nil {
		return false, err
	}
	want := binary.BigEndian.Uint32(b[17:])
	crc := uint32(0)
	if e.Type != Batch {
		crc = crc32.Checksum(b[:prefixSize], castagnoli)
	}
	for at, end := pos+21, pos+int64(e.Size); at < end; {
		if _, err := t.view(at, 1); err != nil {
			return false, err
		}
		b := t.have[at-t.start:]
		b = b[:min(int64(len(b)), end-at)]
		crc = crc32.Update(crc, castagnoli, b)
		at += int64(len(b))
	}
	return crc == want, nil
}

// used returns the number of bytes from pos up to the trailing zeros.
func (t *tail) used(pos int64) (int64, error) {
	end := pos
	for at := pos; at < t.data(); {
		b, err := t.view(at, int(min(64<<10, t.data()-at)))
		if err != nil {
			return 0, err
		}
		for i, v := range slices.Backward(b) {
			if v != 0 {
				end = at + int64(i) + 1
				break
			}
		}
		at += int64(len(b))
	}
	return end - pos, nil
}

// search returns the position of the first valid frame that could follow the invalid frame at c, or -1. It begins at
// the given position. Record data may itself look like frames. So inside the length that the invalid frame claims, a
// frame counts only if it begins a chain of valid frames that reaches the end of the data.
func (t *tail) search(from int64, c cursor, term uint64) (int64, error) {
	claimed := from
	if b, err := t.view(c.pos, record.HeaderSize); err != nil {
		return -1, err
	} else if e, err := parseHead(b); err == nil && c.accepts(&e, t.size) == nil {
		claimed = c.pos + int64(e.Size)
	}
	used, err := t.used(c.pos)
	if err != nil {
		return -1, err
	}
	end := c.pos + used
	const step = 64 << 10
	for at := from; at < end; at += step {
		b, err := t.view(at, step+record.HeaderSize)
		if err != nil {
			return -1, err
		}
		b = append([]byte(nil), b...) // copied, because checksum invalidates the view
		for i := 0; i < step && i+prefixSize < len(b); i++ {
			if m := b[i+16]; m != 2 && m&reservedBit == 0 {
				continue
			}
			e, err := parseHead(b[i:])
			if err != nil || e.Type == typeHeader || e.BaseOffset < c.offset || e.Term < term ||
				e.Type != Batch && e.Index <= c.index || at+int64(i+e.Size) > t.size {
				continue
			}
			pos := at + int64(i)
			reached, err := t.chain(pos, pos < claimed, end)
			if err != nil {
				return -1, err
			}
			if reached > pos && (pos >= claimed || reached >= end) {
				return pos, nil
			}
		}
	}
	return -1, nil
}

// chain returns the end of the consecutive valid frames that begin at pos. If the argument all is false, it checks only
// the first frame.
func (t *tail) chain(pos int64, all bool, end int64) (int64, error) {
	var prev Entry
	for first := true; pos < end && (first || all); first = false {
		b, err := t.view(pos, record.HeaderSize)
		if err != nil {
			return pos, err
		}
		e, err := parseHead(b)
		if err != nil || e.Type == typeHeader || pos+int64(e.Size) > t.size || !first && follows(prev, e) != nil {
			return pos, nil //nolint:nilerr // the chain ends
		}
		if ok, err := t.checksum(pos, e); err != nil || !ok {
			return pos, err
		}
		prev = e
		pos += int64(e.Size)
	}
	return pos, nil
}
