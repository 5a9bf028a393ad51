package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"io"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"
)

// These constants limit how much of a key, a value or a header is shown.
const (
	listedBytes   = 300       // in a list
	indentedBytes = 2 << 10   // in a list that indents JSON
	shownBytes    = 128 << 10 // on the page of one message
	dumpedBytes   = 16 << 10  // for a hex dump or truncated JSON, which need many lines
	maxIndent     = 32
)

// Content is a key, a value or a header, or the beginning of one.
type Content struct {
	// Kind is "null", "text", "json" or "bytes". For a truncated value, it is detected from the part that is shown. A
	// truncated value in a list has the kind "json" only if the list is indented.
	Kind  string `json:"kind"`
	Size  int    `json:"size"` // the full size
	Cut   bool   `json:"cut,omitempty"`
	Text  string `json:"text,omitempty"`
	Bytes []byte `json:"base64,omitempty"`

	// The fields above describe the stored bytes. If these name a schema, either Decoded or DecodeError is set.
	Schema      *ContentSchema `json:"schema,omitempty"`
	Decoded     *Content       `json:"decoded,omitempty"` // has the kind "json", even if it is truncated
	DecodeError string         `json:"decode_error,omitempty"`
}

// contentOf copies at most limit bytes of b into a Content, and detects its kind.
func contentOf(b []byte, limit int) Content {
	if b == nil {
		return Content{Kind: "null"}
	}
	head := b[:min(len(b), limit)]
	for i := 1; i < utf8.UTFMax && len(head) < len(b) && len(head) > 0 && !utf8.RuneStart(b[len(head)]); i++ {
		head = head[:len(head)-1]
	}
	control := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' && r != '\r' }
	if !utf8.Valid(head) || bytes.ContainsFunc(head, control) {
		head = b[:min(len(b), limit, dumpedBytes)]
		return Content{Kind: "bytes", Size: len(b), Cut: len(head) < len(b), Bytes: bytes.Clone(head)}
	}
	c := Content{Kind: "text", Size: len(b), Cut: len(head) < len(b), Text: string(head)}
	start := bytes.TrimSpace(head)
	switch {
	case len(start) == 0 || (start[0] != '{' && start[0] != '['):
	case !c.Cut && json.Valid(head):
		c.Kind = "json"
	case c.Cut && limit > listedBytes && beginsJSON(head):
		c.Kind, c.Text = "json", strings.ToValidUTF8(c.Text[:min(len(c.Text), dumpedBytes)], "")
	}
	return c
}

// beginsJSON reports whether head is a valid but incomplete JSON value.
func beginsJSON(head []byte) bool {
	return errors.Is(json.NewDecoder(bytes.NewReader(head)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
}

// IsJSON reports whether the text is JSON, or the beginning of an object or array.
func (c Content) IsJSON() bool {
	return c.Kind == "json" ||
		(c.Cut && strings.IndexAny(strings.TrimSpace(c.Text), "{[") == 0 && beginsJSON([]byte(c.Text)))
}

// Hex returns the bytes in hexadecimal on one line.
func (c Content) Hex() string { return fmt.Sprintf("% x", c.Bytes) }

// Dump returns the bytes in the format of hexdump -C.
func (c Content) Dump() string { return hex.Dump(c.Bytes) }

// highlight turns valid JSON, which may be truncated, into indented HTML with its keys, strings and numbers marked. All
// input is HTML-escaped. Numbers, escape sequences and the order of keys stay as they were written.
func highlight(text string) template.HTML {
	return template.HTML(indentJSON(text, math.MaxInt, markToken))
}

// highlightLine is like highlight, but keeps the white space of the text.
func highlightLine(text string) template.HTML {
	var out strings.Builder
	for text != "" {
		rest := strings.TrimLeft(text, "{}[],:"+blanks)
		out.WriteString(text[:len(text)-len(rest)])
		if rest == "" {
			break
		}
		class, n := nextToken(rest)
		out.WriteString(markToken(class, rest[:n]))
		text = rest[n:]
	}
	return template.HTML(out.String())
}

func markToken(class, token string) string {
	return `<span class="` + class + `">` + template.HTMLEscapeString(token) + `</span>`
}

const blanks = " \t\r\n"

// nextToken returns the class and the length of the key, string or literal at the start of text.
func nextToken(text string) (class string, n int) {
	if text[0] != '"' {
		if n = strings.IndexAny(text, ",]}"+blanks); n < 0 {
			n = len(text)
		}
		return "literal", n
	}
	n = stringLength(text)
	if strings.HasPrefix(strings.TrimLeft(text[n:], blanks), ":") {
		return "key", n
	}
	return "string", n
}

// indentJSON indents JSON, and passes everything but its punctuation through the function `format`. It stops when the
// result has reached limit bytes.
func indentJSON(text string, limit int, format func(class, token string) string) string {
	var out strings.Builder
	depth := 0
	newline := func() { out.WriteString("\n" + strings.Repeat("  ", min(max(depth, 0), maxIndent))) }
	for text = strings.TrimLeft(text, blanks); text != "" && out.Len() < limit; text = strings.TrimLeft(text, blanks) {
		n := 1
		switch text[0] {
		case '{', '[':
			out.WriteByte(text[0])
			if rest := strings.TrimLeft(text[1:], blanks); rest != "" && (rest[0] == '}' || rest[0] == ']') {
				out.WriteByte(rest[0])
				n = len(text) - len(rest) + 1
				break
			}
			depth++
			newline()
		case '}', ']':
			depth--
			newline()
			out.WriteByte(text[0])
		case ',':
			out.WriteByte(',')
			newline()
		case ':':
			out.WriteString(": ")
		default:
			var class string
			class, n = nextToken(text)
			out.WriteString(format(class, text[:n]))
		}
		text = text[n:]
	}
	return out.String()
}

// stringLength returns the length of the JSON string at the start of text, or len(text) if the string is not
// terminated.
func stringLength(text string) int {
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(text)
}
