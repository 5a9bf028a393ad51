package base

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Clients choose the names of queues, groups and other objects, and a terminal would execute control characters in
// those names. Package cli therefore wraps standard output and standard error in an escaper for all commands. Output
// that must stay byte-exact bypasses it with Unescaped.

// escaper is a writer that replaces control characters, other than line feeds and tabs. It may be used concurrently.
type escaper struct {
	w       io.Writer
	mu      sync.Mutex // guards pending, and orders the writes
	pending []byte     // the start of a character whose rest has not been written yet
}

// NewEscaper returns a writer that escapes control characters and writes to w.
func NewEscaper(w io.Writer) *escaper { return &escaper{w: w} }

// Write implements io.Writer.
func (e *escaper) Write(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	text := append(e.pending, p...)
	end := len(text)
	for i := max(0, end-utf8.UTFMax+1); i < len(text); i++ {
		if !utf8.FullRune(text[i:]) {
			end = i
			break
		}
	}
	escaped := AppendEscaped(nil, text[:end])
	e.pending = append([]byte(nil), text[end:]...)
	if _, err := e.w.Write(escaped); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Flush writes the pending bytes of an incomplete UTF-8 character.
func (e *escaper) Flush() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.pending) > 0 {
		_, _ = e.w.Write(AppendEscaped(nil, e.pending)) // the command has ended, and cannot report an error
		e.pending = nil
	}
}

// AppendEscaped appends text with its control characters in JSON's notation, such as \u001b, so that escaped JSON keeps
// its meaning. This includes the
// characters that reorder text. Bytes that are not UTF-8 become \xff. Tabs and line ends stay.
func AppendEscaped(b, text []byte) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		lineEnd := r == '\n' || (r == '\r' && len(text) > 1 && text[1] == '\n')
		switch {
		case r == utf8.RuneError && size == 1:
			b = fmt.Appendf(b, `\x%02x`, text[0])
		case !lineEnd && r != '\t' && (unicode.IsControl(r) || reordersText(r)):
			b = fmt.Appendf(b, `\u%04x`, r)
		default:
			b = append(b, text[:size]...)
		}
		text = text[size:]
	}
	return b
}

// reordersText reports whether r is one of Unicode's directional embeddings, overrides and isolates.
func reordersText(r rune) bool { return (r >= 0x202a && r <= 0x202e) || (r >= 0x2066 && r <= 0x2069) }

var lineBreaks = strings.NewReplacer("\n", `\n`, "\r", `\r`, "\t", `\t`)

// OneLine escapes s for a table cell or a line, where a line break or a tab would let a name forge another row or
// column.
func OneLine(s string) string { return string(AppendEscaped(nil, []byte(lineBreaks.Replace(s)))) }

// Unescaped returns the writer that an escaper wraps. It is used for archives and for the program's own cursor
// movements.
func Unescaped(w io.Writer) io.Writer {
	if e, ok := w.(*escaper); ok {
		return e.w
	}
	return w
}

// DataWriter returns the writer for data that another program may read back: it is escaped only on a terminal.
func DataWriter(w io.Writer) io.Writer {
	if IsTerminal(w) {
		return w
	}
	return Unescaped(w)
}
