package filter

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// These values represent the wildcards % and _ in a parsed pattern.
const (
	anyText      rune = -1
	anyCharacter rune = -2
)

// like compares a value with a LIKE pattern, which is split into segments at each %. The first segment must match at
// the start of the value, and the last segment at its end. Each other segment takes its leftmost match, so the search
// never backtracks to an earlier segment.
type like struct {
	x        node
	segments []segment
}

// segment is one of the pieces that result from splitting a LIKE pattern at each %.
type segment struct {
	runes []rune
	text  string // the same characters, or "" if one of them is a wildcard
}

func segmentsOf(pattern []rune) (segments []segment) {
	for {
		end := slices.Index(pattern, anyText)
		s := segment{runes: pattern}
		if end >= 0 {
			s.runes = pattern[:end]
		}
		if !slices.Contains(s.runes, anyCharacter) {
			s.text = string(s.runes)
		}
		segments = append(segments, s)
		if end < 0 {
			return segments
		}
		pattern = pattern[end+1:]
	}
}

func (n like) eval(get func(string) Value) Value {
	s, ok := n.x.eval(get).string()
	if !ok {
		return Value{}
	}
	return boolean(n.matches(s))
}

func (n like) walk(f func(node)) { f(n); n.x.walk(f) }

func (n like) matches(s string) bool {
	s, ok := n.segments[0].cutPrefix(s)
	last := len(n.segments) - 1
	if !ok || last == 0 {
		return ok && s == ""
	}
	for _, middle := range n.segments[1:last] {
		if s, ok = middle.cutFirst(s); !ok {
			return false
		}
	}
	start := len(s)
	for range n.segments[last].runes {
		_, size := utf8.DecodeLastRuneInString(s[:start])
		start -= size
	}
	_, ok = n.segments[last].cutPrefix(s[start:])
	return ok
}

// passes returns how many times n.matches may read each character of a value. Only a segment that contains the wildcard
// _ and lies between two % wildcards is tried at every position.
func (n like) passes() int {
	passes := 1
	for i, s := range n.segments {
		if i > 0 && i < len(n.segments)-1 && s.text == "" {
			passes = max(passes, len(s.runes))
		}
	}
	return passes
}

// cutPrefix returns the rest of s if s begins with the segment.
func (g segment) cutPrefix(s string) (rest string, ok bool) {
	for _, want := range g.runes {
		r, size := utf8.DecodeRuneInString(s)
		if size == 0 || (r != want && want != anyCharacter) {
			return "", false
		}
		s = s[size:]
	}
	return s, true
}

// cutFirst returns what follows the leftmost match of the segment.
func (g segment) cutFirst(s string) (rest string, ok bool) {
	if g.text != "" {
		_, rest, ok = strings.Cut(s, g.text)
		return rest, ok
	}
	for len(s) >= len(g.runes) {
		if rest, ok = g.cutPrefix(s); ok {
			return rest, true
		}
		_, size := utf8.DecodeRuneInString(s)
		s = s[size:]
	}
	return "", false
}
