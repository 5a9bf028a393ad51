package jsontree

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// Style prints compact JSON as Jackson does. The GUIDs of schemas depend on every byte of it.
type Style struct {
	// Sorted orders members by name.
	Sorted bool
	// Number rewrites the text of a number. If it is nil, numbers keep their spelling.
	Number func(string) string
}

// Member is a member of an object.
type Member struct {
	Name  string
	Value Value
}

// Members lists the members of an object in the order in which they are printed.
func (s Style) Members(object Value) []Member {
	members := make([]Member, 0, object.Len())
	var positions map[string]int
	if object.Exists() && object.doc.repeated != 0 {
		positions = make(map[string]int, cap(members))
	}
	for name, v := range object.Members {
		if i, ok := positions[name]; ok {
			members[i].Value = v
			continue
		}
		if positions != nil {
			positions[name] = len(members)
		}
		members = append(members, Member{name, v})
	}
	if s.Sorted {
		slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	}
	return members
}

// Append prints v.
func (s Style) Append(out []byte, v Value) []byte {
	switch v.Kind() {
	case String:
		return AppendString(out, v.Str())
	case Number:
		if s.Number != nil {
			return append(out, s.Number(v.Raw())...)
		}
	case Array:
		out = append(out, '[')
		for _, item := range v.Items {
			out = s.Append(Comma(out), item)
		}
		return append(out, ']')
	case Object:
		out = append(out, '{')
		for _, m := range s.Members(v) {
			out = s.Append(append(AppendString(Comma(out), m.Name), ':'), m.Value)
		}
		return append(out, '}')
	}
	return append(out, v.Raw()...)
}

// Comma appends a comma, unless out ends with the beginning of an array or object.
func Comma(out []byte) []byte {
	if last := out[len(out)-1]; last == '[' || last == '{' {
		return out
	}
	return append(out, ',')
}

// AppendString prints a string, and escapes only what JSON requires.
func AppendString(out []byte, s string) []byte {
	out = append(out, '"')
	for i := range len(s) {
		if c := s[i]; c < ' ' || c == '"' || c == '\\' {
			out = AppendRune(out, rune(c))
		} else {
			out = append(out, c)
		}
	}
	return append(out, '"')
}

// AppendRune prints one character of a string, and escapes all control characters.
func AppendRune(out []byte, r rune) []byte {
	if r != '"' && r != '\\' && !isControl(r) {
		return utf8.AppendRune(out, r)
	}
	if i := strings.IndexRune("\"\\\b\f\n\r\t", r); i >= 0 {
		return append(out, '\\', `"\bfnrt`[i])
	}
	const hex = "0123456789ABCDEF"
	return append(out, '\\', 'u', hex[r>>12], hex[r>>8&15], hex[r>>4&15], hex[r&15])
}

func isControl(r rune) bool {
	return r < ' ' || (r >= 0x7f && r <= 0x9f) || r == '\u2028' || r == '\u2029'
}
