package rocketmq

import (
	"bytes"
	"slices"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// Every request of a client with default settings has a JSON header. encoding/json would allocate for each field, so
// this file has a scanner that decodes the header in place.

// maxDepth limits the nesting of unknown values in a header.
const maxDepth = 16

// decodeJSON decodes a header with EncodingJSON:
//
//	{"code":310,"language":"JAVA","version":479,"opaque":7,"flag":0,"remark":"","extFields":{"name":"value"}}
func (c *Command) decodeJSON(header []byte) error {
	s := scanner{b: header}
	for more := s.open('{', '}'); more; more = s.next('}') {
		switch string(s.key()) {
		case "code":
			c.Code = Code(s.int32())
		case "version":
			c.Version = s.int32()
		case "opaque":
			c.Opaque = s.int32()
		case "flag":
			c.Flag = s.int32()
		case "language":
			name, _ := s.scalar()
			c.Language = languageNamed(name)
		case "remark":
			remark, _ := s.scalar()
			c.Remark = string(remark)
		case "extFields":
			if err := c.decodeFields(&s); err != nil {
				return err
			}
		default:
			s.skip(0)
		}
	}
	if s.peek(); s.bad || s.at < len(s.b) {
		return malformed("the header is not valid JSON")
	}
	return nil
}

// decodeFields accepts numbers and booleans as values, because the client for C++ sends some without quotes.
func (c *Command) decodeFields(s *scanner) error {
	if s.peek() != '{' {
		if _, ok := s.scalar(); ok {
			s.fail()
		}
		return nil
	}
	for more := s.open('{', '}'); more; more = s.next('}') {
		name := s.key()
		if value, ok := s.scalar(); ok {
			if err := c.addField(name, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func languageNamed(name []byte) Language {
	for i, known := range languages {
		if string(name) == known {
			return Language(i)
		}
	}
	return LanguageOther
}

// scanner reads JSON from b[at:]. After an error it sets bad, and behaves as at the end of the input.
type scanner struct {
	b   []byte
	at  int
	bad bool
}

func (s *scanner) fail() { s.at, s.bad = len(s.b), true }

// peek skips white space and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.at < len(s.b); s.at++ {
		if c := s.b[s.at]; c != ' ' && c != '\n' && c != '\r' && c != '\t' {
			return c
		}
	}
	return 0
}

// accept consumes the next byte if it is c.
func (s *scanner) accept(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.at++
	return true
}

func (s *scanner) expect(c byte) {
	if !s.accept(c) {
		s.fail()
	}
}

// open consumes the start of an object or array, and reports whether an element follows.
func (s *scanner) open(start, end byte) bool {
	s.expect(start)
	return !s.bad && !s.accept(end)
}

// next consumes what follows an element, and reports whether there is another element.
func (s *scanner) next(end byte) bool {
	if s.accept(',') {
		return true
	}
	s.expect(end)
	return false
}

func (s *scanner) key() []byte {
	name := s.text()
	s.expect(':')
	return name
}

// scalar returns a string without its quotes, or the text of a number or boolean. It returns false for null.
func (s *scanner) scalar() (value []byte, ok bool) {
	if s.peek() == '"' {
		return s.text(), true
	}
	start := s.at
	for s.at < len(s.b) && isLiteral(s.b[s.at]) {
		s.at++
	}
	value = s.b[start:s.at:s.at]
	if len(value) == 0 {
		s.fail()
	}
	return value, !s.bad && string(value) != "null"
}

func isLiteral(c byte) bool {
	return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || c == '-' || c == '+' || c == '.' || c == 'E'
}

func (s *scanner) int32() int32 {
	text, ok := s.scalar()
	if !ok {
		return 0
	}
	n, err := strconv.ParseInt(string(text), 10, 32)
	if err != nil {
		s.fail()
	}
	return int32(n)
}

// skip consumes one value.
func (s *scanner) skip(depth int) {
	switch c := s.peek(); {
	case depth > maxDepth:
		s.fail()
	case c == '{':
		for more := s.open('{', '}'); more; more = s.next('}') {
			s.key()
			s.skip(depth + 1)
		}
	case c == '[':
		for more := s.open('[', ']'); more; more = s.next(']') {
			s.skip(depth + 1)
		}
	default:
		s.scalar()
	}
}

// text consumes a string. It unescapes the string in place, which works because no escape is shorter than its result.
func (s *scanner) text() []byte {
	s.expect('"')
	start := s.at
	for s.at < len(s.b) && s.b[s.at] != '"' && s.b[s.at] != '\\' {
		s.at++
	}
	out := s.b[start:s.at]
	for s.at < len(s.b) {
		c := s.b[s.at]
		s.at++
		switch c {
		case '"':
			return slices.Clip(out)
		case '\\':
			out = utf8.AppendRune(out, s.escape())
		default:
			out = append(out, c)
		}
	}
	s.fail()
	return nil
}

// escape consumes what follows a backslash. After an error it returns 0.
func (s *scanner) escape() rune {
	if s.at == len(s.b) {
		s.fail()
		return 0
	}
	c := s.b[s.at]
	s.at++
	if c != 'u' {
		i := bytes.IndexByte([]byte(`"\/bfnrt`), c)
		if i < 0 {
			s.fail()
			return 0
		}
		return rune("\"\\/\b\f\n\r\t"[i])
	}
	r := s.hex()
	if utf16.IsSurrogate(r) && bytes.HasPrefix(s.b[s.at:], []byte(`\u`)) {
		second := scanner{b: s.b, at: s.at + 2}
		if pair := utf16.DecodeRune(r, second.hex()); pair != utf8.RuneError {
			s.at = second.at
			return pair
		}
	}
	return r
}

func (s *scanner) hex() rune {
	if len(s.b)-s.at < 4 {
		s.fail()
		return 0
	}
	n, err := strconv.ParseUint(string(s.b[s.at:s.at+4]), 16, 16)
	if err != nil {
		s.fail()
		return 0
	}
	s.at += 4
	return rune(n)
}
