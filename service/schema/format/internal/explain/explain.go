// Package explain builds messages that name a place in a schema or value. Their length does not depend on the input.
package explain

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	maxNameBytes = 120
	maxSegments  = 16
	maxReasons   = 50
)

// Clip shortens a user's text for a message.
func Clip(s string) string {
	if len(s) <= maxNameBytes {
		return s
	}
	return strings.ToValidUTF8(s[:maxNameBytes], "") + "..."
}

// Path is a place in a schema. The nil Path is the top level.
type Path struct {
	parent *Path
	name   string
}

// Child returns the path of a field, or of array items if name is in square brackets.
func (p *Path) Child(name string) *Path { return &Path{p, name} }

// join prints segments that are listed from the innermost to the outermost.
func join(segments []string) string {
	var b strings.Builder
	if len(segments) > maxSegments {
		segments = segments[:maxSegments]
		b.WriteString("..")
	}
	for _, s := range slices.Backward(segments) {
		if b.Len() > 0 && !strings.HasPrefix(s, "[") {
			b.WriteByte('.')
		}
		b.WriteString(Clip(s))
	}
	return b.String()
}

// sprintf is fmt.Sprintf with clipped strings.
func sprintf(format string, args []any) string {
	args = slices.Clone(args)
	for i, arg := range args {
		if s, ok := arg.(string); ok {
			args[i] = Clip(s)
		}
	}
	return fmt.Sprintf(format, args...)
}

// Reasons collects the first reasons why two schemas are incompatible.
type Reasons []string

// Add appends a sentence about a place, unless the list is full.
func (r *Reasons) Add(at *Path, format string, args ...any) {
	if len(*r) >= maxReasons {
		return
	}
	place := "At the top level"
	if at != nil {
		var segments []string
		for ; at != nil && len(segments) <= maxSegments; at = at.parent {
			segments = append(segments, at.name)
		}
		place = "At field " + strconv.Quote(join(segments))
	}
	*r = append(*r, place+", "+sprintf(format, args)+".")
}

// Fault is an error that collects its path while a recursion unwinds. It is formatted only on demand, because most
// faults just rule out one alternative. In and At accept a nil Fault, which means success.
type Fault struct {
	format   string
	args     []any
	segments []string
}

// Faultf returns a Fault at the current place.
func Faultf(format string, args ...any) *Fault { return &Fault{format: format, args: args} }

// In notes that the fault is inside the named field.
func (f *Fault) In(name string) *Fault {
	if f != nil && len(f.segments) <= maxSegments {
		f.segments = append(f.segments, name)
	}
	return f
}

// At notes that the fault is inside an item of an array.
func (f *Fault) At(index int) *Fault {
	if f == nil {
		return nil
	}
	return f.In("[" + strconv.Itoa(index) + "]")
}

// Deeper reports whether f is further inside the value than other, or other is nil.
func (f *Fault) Deeper(other *Fault) bool {
	return other == nil || len(f.segments) > len(other.segments)
}

func (f *Fault) Error() string {
	if len(f.segments) == 0 {
		return sprintf(f.format, f.args)
	}
	return fmt.Sprintf("field %q: %s", join(f.segments), sprintf(f.format, f.args))
}
