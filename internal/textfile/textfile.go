// Package textfile decodes text files as editors save them: with a byte-order mark (BOM), in UTF-16 or in a code page.
//
// The output is always UTF-8 without a BOM. Text in a code page that the caller did not name is an error, because the
// same bytes mean different characters in each code page.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Binary is the encoding name that disables decoding.
const Binary = "binary"

// NotUTF8 is the error for the first byte that is not valid UTF-8.
type NotUTF8 struct {
	Line   int    // starting at 1
	Byte   byte   // the invalid byte
	Before string // a few words that precede the invalid byte on its line
}

func (e *NotUTF8) Error() string {
	where := "at its beginning"
	if e.Before != "" {
		where = fmt.Sprintf("after %q", e.Before)
	}
	return fmt.Sprintf("line %d is not UTF-8: byte 0x%02X %s", e.Line, e.Byte, where)
}

// Check returns a *NotUTF8 if b is not UTF-8.
func Check(b []byte) error {
	if utf8.Valid(b) {
		return nil
	}
	at := 0
	for at < len(b) {
		r, n := utf8.DecodeRune(b[at:])
		if r == utf8.RuneError && n <= 1 {
			break
		}
		at += n
	}
	const words = 20
	start := bytes.LastIndexByte(b[:at], '\n') + 1
	for start < at-words || start < at && !utf8.RuneStart(b[start]) {
		start++
	}
	return &NotUTF8{Line: 1 + bytes.Count(b[:at], []byte("\n")), Byte: b[at], Before: string(b[start:at])}
}

// Document decodes a whole file of text: UTF-8 with or without a byte-order mark, or UTF-16.
func Document(b []byte) ([]byte, error) {
	if e := detect(b); e != nil {
		return e.NewDecoder().Bytes(b)
	}
	if err := Check(b); err != nil {
		return nil, err
	}
	if bytes.IndexByte(b, 0) >= 0 {
		return nil, errors.New("the file is binary, not text")
	}
	return b, nil
}

var (
	utf8Mark = []byte("\xEF\xBB\xBF")
	utf16    = []struct {
		order unicode.Endianness
		mark  []byte
		zero  int // index of the zero byte in an ASCII character
	}{{unicode.LittleEndian, []byte("\xFF\xFE"), 1}, {unicode.BigEndian, []byte("\xFE\xFF"), 0}}
)

// detect returns the encoding indicated by the start of b. It returns nil for UTF-8 without a BOM and for binary data.
func detect(b []byte) encoding.Encoding {
	if bytes.HasPrefix(b, utf8Mark) {
		return unicode.UTF8BOM
	}
	for _, u := range utf16 {
		whole := b[:len(b)&^1]
		if !bytes.HasPrefix(b, u.mark) && !ascii16(whole, u.zero) {
			continue
		}
		e := unicode.UTF16(u.order, unicode.UseBOM)
		if !bytes.HasPrefix(b, u.mark) {
			e = unicode.UTF16(u.order, unicode.IgnoreBOM)
		}
		if decoded, err := e.NewDecoder().Bytes(whole); err == nil && !binary(decoded) && !bytes.ContainsRune(decoded, utf8.RuneError) {
			return e
		}
	}
	return nil
}

// ascii16 reports whether b starts like ASCII text in UTF-16: the first eight characters have a zero byte in the same
// position.
func ascii16(b []byte, zero int) bool {
	const letters = 8
	if len(b) < 2*letters {
		return false
	}
	for i := range letters {
		if b[2*i+zero] != 0 || b[2*i+1-zero] == 0 {
			return false
		}
	}
	return true
}

// binary reports whether b has control characters that do not occur in text.
func binary(b []byte) bool {
	return bytes.ContainsFunc(b, func(r rune) bool {
		return r < ' ' && r != '\t' && r != '\n' && r != '\r' && r != '\f' && r != '\v' && r != 0x1B || r == 0x7F
	})
}

// sniffBytes is the most that is read from a stream to detect its encoding.
const sniffBytes = 64 << 10

// NewReader decodes a stream in the named encoding, such as windows-1252. The name Binary disables decoding. If name is
// empty, UTF-8 or UTF-16 is detected from the start of the stream, and a start in any other text encoding gives a
// *NotUTF8 error. Binary data, and invalid bytes later in the stream, pass through unchanged.
//
// NewReader blocks only until the first bytes arrive.
func NewReader(in io.Reader, name string) (io.Reader, error) {
	if name == Binary {
		return in, nil
	}
	var named encoding.Encoding
	if name != "" {
		var err error
		if named, err = Named(name); err != nil {
			return nil, err
		}
	}
	first, in, err := peek(in)
	if err != nil {
		return nil, err
	}
	if detected := detect(first); detected != nil {
		return transform.NewReader(in, detected.NewDecoder()), nil
	}
	switch {
	case named == unicode.UTF8:
		return transform.NewReader(in, encoding.UTF8Validator), nil
	case named != nil:
		return transform.NewReader(in, named.NewDecoder()), nil
	}
	if err := Check(trimPartialRune(first)); err != nil && !binary(first) {
		return nil, err
	}
	return in, nil
}

// Named returns the encoding with the given WHATWG name. It does not accept Binary.
func Named(name string) (encoding.Encoding, error) {
	e, err := htmlindex.Get(name)
	if err != nil {
		return nil, fmt.Errorf("the encoding %q is not known; use %s, utf-8, utf-16le, windows-1252, iso-8859-2, shift_jis or another web encoding", name, Binary)
	}
	return e, nil
}

// peek returns the first bytes of a stream, and a reader for the whole stream including them.
func peek(in io.Reader) ([]byte, io.Reader, error) {
	first := make([]byte, sniffBytes)
	n, err := 0, error(nil)
	for err == nil && (n == 0 || n < len(utf8Mark) && bytes.HasPrefix(utf8Mark, first[:n]) || n == 1 && first[0] >= 0xFE) { // possibly half a BOM
		var more int
		more, err = in.Read(first[n:])
		n += more
	}
	first = first[:n]
	switch {
	case errors.Is(err, io.EOF):
		return first, bytes.NewReader(first), nil
	case err != nil:
		return nil, nil, err
	}
	return first, io.MultiReader(bytes.NewReader(first), in), nil
}

// trimPartialRune removes an incomplete character from the end of b.
func trimPartialRune(b []byte) []byte {
	for i := len(b) - 1; i >= 0 && i >= len(b)-utf8.UTFMax; i-- {
		if utf8.RuneStart(b[i]) {
			if !utf8.FullRune(b[i:]) {
				return b[:i]
			}
			break
		}
	}
	return b
}
