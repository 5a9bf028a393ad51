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
	pending []byte     // the first bytes of a UTF-8 character that is not complete yet
}

// NewEscaper returns a writer that escapes control characters and writes to w.
func NewEscaper(w io.Writer) *escaper { return &escaper{w: w} }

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

// AppendEscaped appends text to b and escapes control characters and characters that change the text direction. It uses
// JSON notation, such as \u001b, so that escaped JSON keeps its meaning. Bytes that are not valid UTF-8 are written
// like \xff. Tabs and line ends are not escaped.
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

// OneLine escapes control characters in s, including line breaks and tabs. In a table, these would let a name forge
// another row or column.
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
