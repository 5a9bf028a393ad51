// Package humanize formats counts, sizes, names and shell commands for the command line and the console.
package humanize

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Plural is "1 topic" or "2 topics". It knows the regular endings, as in "entries" and "batches".
func Plural[T int | int32 | int64](n T, noun string) string {
	ends := func(suffixes ...string) bool {
		return slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(noun, s) })
	}
	switch {
	case n == 1:
	case ends("s", "x", "tch", "sh"):
		noun += "es"
	case ends("y") && !ends("ay", "ey", "oy"):
		noun = noun[:len(noun)-1] + "ies"
	default:
		noun += "s"
	}
	return strconv.FormatInt(int64(n), 10) + " " + noun
}

// Ints formats a list as "1,2,3", and an empty list as "-".
func Ints[T int | int32 | int64](ids []T) string {
	if len(ids) == 0 {
		return "-"
	}
	var b strings.Builder
	for i, id := range ids {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprint(&b, id)
	}
	return b.String()
}

// Bytes returns a size in binary units.
func Bytes(n int64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	value, exp := float64(n)/unit, 0
	for value >= unit && exp < 4 {
		value /= unit
		exp++
	}
	return fmt.Sprintf("%.1f %ciB", value, "KMGTP"[exp])
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_@+:,./-][A-Za-z0-9_@%+=:,./-]*$`)

func hidden(s string) bool {
	return !utf8.ValidString(s) || strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}

// Name formats a user-chosen name for a sentence. It quotes a name that has spaces, markup or control characters.
func Name(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return strconv.Quote(s)
}

// Shell quotes s as a single shell word. The shell expands nothing in it, and the result has no control characters.
func Shell(s string) string {
	switch {
	case plainWord.MatchString(s):
		return s
	case !hidden(s):
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	var b strings.Builder
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' || c == '!' {
			fmt.Fprintf(&b, `\%03o`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
}

// Command returns a shell command line of the form "verb operands flags". The function complete adds the program name
// and the connection flags. If an operand starts with a dash, the operands are placed last, after "--".
func Command(complete func(string) string, verb string, operands []string, flags ...string) string {
	quoted := func(list []string) string {
		var b strings.Builder
		for _, word := range list {
			b.WriteString(" " + Shell(word))
		}
		return b.String()
	}
	if slices.ContainsFunc(operands, func(s string) bool { return strings.HasPrefix(s, "-") }) {
		return complete(verb+quoted(flags)) + " --" + quoted(operands)
	}
	return complete(verb + quoted(operands) + quoted(flags))
}

// List joins at most the given number of items with commas, and counts the others.
func List(items []string, most int) string {
	if len(items) <= most {
		return strings.Join(items, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(items[:most], ", "), len(items)-most)
}
