package store

import "strings"

// Subject is the name of a subject within its context. With an empty Name it stands for the whole context.
type Subject struct {
	Context string // such as ".eu", or empty for the default context
	Name    string
}

// Global is the context whose configuration and mode apply to all others. It has no subjects.
const Global = ".__GLOBAL"

// ParseSubject parses NAME or :.CONTEXT:NAME. A name without a context belongs to the given one.
func ParseSubject(s, context string) Subject {
	if !strings.HasPrefix(s, ":.") {
		return Subject{context, s}
	}
	context, name, _ := strings.Cut(s[1:], ":")
	if context == "." {
		context = ""
	}
	return Subject{context, name}
}

// String returns the qualified name.
func (s Subject) String() string {
	if s.Context == "" {
		return s.Name
	}
	return ":" + s.Context + ":" + s.Name
}

// compare orders by name first, so that an index keeps the subjects of one topic together in all contexts.
func (s Subject) compare(t Subject) int {
	if order := strings.Compare(s.Name, t.Name); order != 0 {
		return order
	}
	return strings.Compare(s.Context, t.Context)
}
