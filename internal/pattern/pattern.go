// Package pattern compiles regular expressions that clients send.
package pattern

import (
	"errors"
	"regexp"
	"regexp/syntax"
)

// ErrTooLarge reports an expression that exceeds the size limit once its repetitions are expanded.
var ErrTooLarge = errors.New("the expression is too large")

// maxSize limits the expanded size of an expression. Matching time per input byte grows with that size, and a few
// hundred bytes of nested repetitions can expand to millions.
const maxSize = 5000

// Compile compiles an RE2 expression that must match a whole name.
func Compile(expr string) (*regexp.Regexp, error) {
	if err := check(expr); err != nil {
		return nil, err
	}
	return regexp.Compile("^(?:" + expr + ")$")
}

// CompileSearch is Compile for an expression that may match any part of a name.
func CompileSearch(expr string) (*regexp.Regexp, error) {
	if err := check(expr); err != nil {
		return nil, err
	}
	return regexp.Compile(expr)
}

func check(expr string) error {
	re, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return err
	}
	if size(re) > maxSize {
		return ErrTooLarge
	}
	return nil
}

// size estimates the size of an expression with its repetitions expanded. Literal characters are cheap to match but use
// memory, so 16 of them count as one unit.
func size(re *syntax.Regexp) int {
	n := 1 + len(re.Rune)/16
	for _, sub := range re.Sub {
		n = min(n+size(sub), 1<<30)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max, 1)
	}
	return min(n, 1<<30)
}
