package jsontree

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
)

// Kind is a JSON type, or a set of them.
type Kind uint8

// The JSON types. An absent value has none of them.
const (
	Null Kind = 1 << iota
	Bool
	Number
	String
	Array
	Object
)

// Value is a position in a parsed text. The zero Value is absent. A method that does not apply to the kind of a value
// returns nothing.
type Value struct {
	doc   *document
	index uint32
}

// Exists reports whether v is not absent.
func (v Value) Exists() bool { return v.doc != nil }

// Kind returns the type of v.
func (v Value) Kind() Kind {
	if v.doc == nil {
		return 0
	}
	return KindOf(v.doc.text[v.doc.tokens[v.index].start])
}

// KindOf returns the type of the JSON value that begins with the given byte.
func KindOf(first byte) Kind {
	switch first {
	case 'n':
		return Null
	case 't', 'f':
		return Bool
	case '"':
		return String
	case '[':
		return Array
	case '{':
		return Object
	}
	return Number
}

// Raw returns the text of a scalar.
func (v Value) Raw() string {
	if v.Kind()&(Null|Bool|Number|String) == 0 {
		return ""
	}
	t := v.doc.tokens[v.index]
	return v.doc.text[t.start:t.end]
}

// Str returns the content of a string. Only a string with escapes is copied.
func (v Value) Str() string {
	if v.Kind() != String {
		return ""
	}
	t := v.doc.tokens[v.index]
	s := v.doc.text[t.start+1 : t.end-1]
	if strings.IndexByte(s, '\\') < 0 {
		return s
	}
	var b strings.Builder
	b.Grow(len(s))
	for {
		plain, rest, found := strings.Cut(s, `\`)
		b.WriteString(plain)
		if !found {
			return b.String()
		}
		if rest[0] != 'u' {
			b.WriteByte("\"\\/\b\f\n\r\t"[strings.IndexByte(`"\/bfnrt`, rest[0])])
			s = rest[1:]
			continue
		}
		r := hexRune(rest[1:5])
		s = rest[5:]
		if utf16.IsSurrogate(r) && strings.HasPrefix(s, `\u`) {
			if pair := utf16.DecodeRune(r, hexRune(s[2:6])); pair != utf8.RuneError {
				r, s = pair, s[6:]
			}
		}
		b.WriteRune(r)
	}
}

func hexRune(digits string) rune {
	n, _ := strconv.ParseUint(digits, 16, 16) // the syntax was checked
	return rune(n)
}

// String describes v for a message.
func (v Value) String() string {
	switch v.Kind() {
	case 0:
		return "nothing"
	case Array:
		return "an array"
	case Object:
		return "an object"
	case String:
		return strconv.Quote(explain.Clip(v.Str()))
	}
	return explain.Clip(v.Raw())
}

// next returns the position after v and its content.
func (v Value) next() Value {
	if v.Kind()&(Array|Object) != 0 {
		return Value{v.doc, v.doc.tokens[v.index].end}
	}
	return Value{v.doc, v.index + 1}
}

// Items iterates over an array.
func (v Value) Items(yield func(int, Value) bool) {
	if v.Kind() != Array {
		return
	}
	item, end := Value{v.doc, v.index + 1}, v.next()
	for i := 0; item != end && yield(i, item); i++ {
		item = item.next()
	}
}

// Members iterates over an object.
func (v Value) Members(yield func(string, Value) bool) {
	if v.Kind() != Object {
		return
	}
	name, end := Value{v.doc, v.index + 1}, v.next()
	for name != end {
		member := Value{v.doc, name.index + 1}
		if !yield(name.Str(), member) {
			return
		}
		name = member.next()
	}
}

// Len counts the items or members, in linear time.
func (v Value) Len() (n int) {
	if !v.Exists() {
		return 0
	}
	for at, end := (Value{v.doc, v.index + 1}), v.next(); at != end; at = at.next() {
		n++
	}
	if v.Kind() == Object {
		return n / 2
	}
	return n
}

// Get finds a member, in linear time.
func (v Value) Get(name string) Value {
	for key, member := range v.Members {
		if key == name {
			return member
		}
	}
	return Value{}
}

// Name returns the name of v, which must be a member of an object, as a string value.
func (v Value) Name() Value { return Value{v.doc, v.index - 1} }
