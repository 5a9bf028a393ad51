package protobuf

import (
	"errors"
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// The cost of a schema depends less on its size than on these numbers.
const (
	maxFileTokens  = 200_000 // in one file; a plain field has five
	maxTokens      = 250_000 // in a file and its imports
	maxNameBytes   = 1024    // of one full name
	maxNamesBytes  = 8 << 20 // of all full names that a file and its imports declare or use
	mapEntryTokens = 15      // are added for the message that a map field implies
	// The parser finds the column of each reserved name by reading its line from the start.
	maxReservedColumns = 100 << 20
)

var (
	errTextSize = fmt.Errorf("the schema is too large: its text exceeds %d bytes", format.MaxSourceBytes)
	errTokens   = fmt.Errorf("the schema is too large: the limit is %d tokens in a file, and %d with its imports",
		maxFileTokens, maxTokens)
	errNames = fmt.Errorf("the schema is too large: the limit is %d bytes for a full name, and %d for all of them",
		maxNameBytes, maxNamesBytes)
	errDepth = fmt.Errorf("the nesting exceeds %d levels", format.MaxDepth)
)

// scan checks the limits before the parser sees a text. It returns the text with spaces in place of comments, which
// are expensive to parse, and the number of tokens. Syntax errors are left to the parser.
func scan(text string, allowedTokens int) (bare []byte, tokens int, err error) {
	bare = []byte(text)
	var depth, lineStart, columns int
	reserved := false
	for at := 0; at < len(text); {
		token := text[at : at+tokenLength(text[at:])]
		if isSpace(token[0]) || strings.HasPrefix(token, "//") || strings.HasPrefix(token, "/*") {
			if strings.HasPrefix(token, "/*") && !strings.HasSuffix(token[2:], "*/") {
				return nil, 0, fmt.Errorf("line %d: the comment does not end", 1+strings.Count(text[:at], "\n"))
			}
			for range len(token) {
				if bare[at] == '\n' {
					lineStart = at
				} else {
					bare[at] = ' '
				}
				at++
			}
			continue
		}
		tokens++
		switch token {
		case "{", "[", "<", "(":
			depth++
		case "}", "]", ">", ")":
			depth = max(depth-1, 0)
		case "map":
			tokens += mapEntryTokens
		case "reserved", ";":
			reserved = token != ";"
		}
		if reserved {
			columns += at - lineStart
		}
		switch {
		case tokens > allowedTokens:
			return nil, 0, errTokens
		case depth > format.MaxDepth:
			return nil, 0, errDepth
		case isWord(token[0]) && len(token) > maxNameBytes:
			return nil, 0, errNames
		case columns > maxReservedColumns:
			return nil, 0, errors.New("a line with reserved fields is too large: split it into several lines")
		}
		at += len(token)
	}
	return bare, tokens, nil
}

// tokenLength returns the length of the word, string, comment or single byte at the start of s.
func tokenLength(s string) int {
	n := 1
	switch {
	case isWord(s[0]):
		for n < len(s) && isWord(s[n]) {
			n++
		}
	case s[0] == '"' || s[0] == '\'':
		for n < len(s) && s[n] != s[0] && s[n] != '\n' {
			if s[n] == '\\' {
				n++
			}
			n++
		}
		n++
	case strings.HasPrefix(s, "//"):
		line, _, _ := strings.Cut(s, "\n")
		n = len(line)
	case strings.HasPrefix(s, "/*"):
		body, _, _ := strings.Cut(s[2:], "*/")
		n = len(body) + len("/**/")
	}
	return min(n, len(s))
}

func isSpace(c byte) bool { return c == ' ' || (c >= '\t' && c <= '\r') }

func isWord(c byte) bool {
	return c == '_' || (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
}
