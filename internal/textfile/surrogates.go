package textfile

import (
	"bytes"
	"fmt"
	"strconv"
	"unicode"
	pairs "unicode/utf16"
)

// CheckSurrogates returns an error if valid JSON has an escape for half of a UTF-16 surrogate pair. UTF-8 cannot
// represent that, so a decoder would silently replace it.
func CheckSurrogates(json []byte) error {
	const escapeBytes = len(`\uD83D`)
	for {
		i := bytes.IndexByte(json, '\\')
		if i < 0 || i+1 == len(json) {
			return nil
		}
		json = json[i:]
		switch first := escapedRune(json); {
		case !pairs.IsSurrogate(first):
			json = json[len(`\\`):] // The second byte may be another backslash.
		case pairs.DecodeRune(first, escapedRune(json[escapeBytes:])) != unicode.ReplacementChar:
			json = json[2*escapeBytes:]
		default:
			return fmt.Errorf("%s is half of a surrogate pair, which UTF-8 cannot represent", json[:escapeBytes])
		}
	}
}

// escapedRune returns the value of the escape \uXXXX at the start of b, or 0 if there is none.
func escapedRune(b []byte) rune {
	digits, ok := bytes.CutPrefix(b, []byte(`\u`))
	if !ok || len(digits) < 4 {
		return 0
	}
	n, _ := strconv.ParseUint(string(digits[:4]), 16, 16)
	return rune(n)
}
