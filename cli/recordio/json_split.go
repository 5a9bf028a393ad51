package recordio

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

// jsonSplitter finds the boundaries of the objects in a stream, without validating them. Unlike json.Decoder, it can
// continue after a malformed object.
type jsonSplitter struct {
	in    *bufio.Reader
	limit int   // --max-line-bytes
	at    Place // the place of the next byte
}

const jsonSpace = " \t\r\n"

// next returns an item without its record.
func (s *jsonSplitter) next() (Item, error) {
	for {
		if _, err := s.in.Peek(1); err != nil {
			return Item{At: s.at}, err
		}
		if s.skipSpace(); s.in.Buffered() > 0 {
			break
		}
	}
	item := Item{At: s.at}
	s.at.Index++
	var object jsonExtent
	for ended := false; !ended; {
		if _, err := s.in.Peek(1); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return item, err
		}
		var part []byte
		part, ended = object.cut(s.buffered())
		item.Text = append(item.Text, part...)
		s.pass(part)
		if len(item.Text)/2-1<<15 > s.limit { // This allows for the overhead of base64 and escapes.
			return item, errTooLong(s.limit)
		}
	}
	s.skipSpace()
	item.Text, item.After = bytes.TrimRight(item.Text, jsonSpace), s.at
	return item, nil
}

func (s *jsonSplitter) buffered() []byte {
	b, _ := s.in.Peek(s.in.Buffered())
	return b
}

// skipSpace passes over white space without waiting for more input.
func (s *jsonSplitter) skipSpace() {
	b := s.buffered()
	s.pass(b[:len(b)-len(bytes.TrimLeft(b, jsonSpace))])
}

// pass consumes a prefix of the buffer.
func (s *jsonSplitter) pass(prefix []byte) {
	if n := bytes.Count(prefix, []byte("\n")); n > 0 {
		s.at = Place{Line: s.at.Line + n}
	}
	_, _ = s.in.Discard(len(prefix))
}

// jsonExtent is the state of a search for the end of one object or list.
type jsonExtent struct {
	objects, lists  int // the numbers of open brackets
	quoted, escaped bool
	stray           bool // the text does not begin with a bracket
	lineStart       bool
	token           byte // the last byte outside of strings and white space
}

// cut returns the prefix of b that belongs to the object, and whether the object ends there.
//
// An unclosed object ends before a line that begins with a brace where JSON allows none. Stray text ends before a line
// that is not indented, so that the inner objects of a damaged record are not taken for records.
func (e *jsonExtent) cut(b []byte) (part []byte, ended bool) {
	for i, c := range b {
		space := c == ' ' || c == '\t' || c == '\r' || c == '\n'
		if e.lineStart && ((e.stray && !space) || (c == '{' && !e.expectsValue())) {
			return b[:i], true
		}
		e.lineStart = c == '\n'
		switch {
		case e.lineStart:
			e.quoted, e.escaped = false, false
		case e.escaped:
			e.escaped = false
		case e.quoted:
			e.quoted, e.escaped = c != '"', c == '\\'
		case space, e.stray:
		case e.token == 0 && c != '{' && c != '[':
			e.stray = true
		default:
			if e.add(c); e.objects+e.lists == 0 {
				return b[:i+1], true
			}
		}
	}
	return b, false
}

func (e *jsonExtent) add(token byte) {
	e.token = token
	switch token {
	case '"':
		e.quoted = true
	case '{':
		e.objects++
	case '}':
		e.objects--
	case '[':
		e.lists++
	case ']':
		e.lists--
	}
}

func (e *jsonExtent) expectsValue() bool {
	return e.token == ':' || e.token == '[' || (e.token == ',' && e.lists > 0)
}
