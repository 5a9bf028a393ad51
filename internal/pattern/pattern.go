// Package pattern compiles regular expressions that clients send.
package pattern

import (
	"errors"
	"regexp"
	"regexp/syntax"
)

// ErrTooLarge: an expression with its repetitions written out is longer than it may be.
var ErrTooLarge = errors.New("the expression is too large")

// maxSize of an expression. Matching takes time by it for each byte: a few hundred bytes of nested repetitions
// can stand for millions.
const maxSize = 5000

// Compile compiles an expression in the syntax of RE2 that the whole of a name must match.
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

// size of an expression with its repetitions written out. Plain text costs little to match, but memory.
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
