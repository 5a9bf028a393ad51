package meta

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
)

// RabbitMQ grants a permission for the names that a regular expression matches. An ACL names one resource or a prefix.
// Clusters below ClosedLevel stored permissions in the translation that this file makes. It serves only to recognize
// those rules during the migration, and must not change.

// Limits of a permission pattern.
const (
	maxPatternBytes = 8 << 10
	maxSelectors    = 500
)

// selector selects queues and exchanges of a virtual host by exact name or by prefix. The empty prefix selects all of
// them.
type selector struct {
	name   string
	prefix bool
}

// expand rewrites a regular expression as a list of alternatives, called branches. A branch is a sequence of literal
// characters and of these symbols.
const (
	textBegin rune = -1 - iota // ^
	textEnd                    // $
	anyOne                     // .
	anyText                    // .*
)

var (
	errNotExpressible = errors.New("ACLs select only names and prefixes")
	errTooManyNames   = fmt.Errorf("it lists more than %d names and prefixes", maxSelectors)
)

// selectorsOf translates a permission pattern to selectors. The result narrowed is true if the pattern matches more
// names in RabbitMQ than the selectors do. That happens for two common idioms: "log.*" without ^ becomes the prefix
// "log", and the unescaped dot in "^amq.gen" matches only a dot.
func selectorsOf(pattern string) (list []selector, narrowed bool, err error) {
	if pattern == "" { // RabbitMQ treats an empty pattern as ^$
		return nil, false, nil
	}
	if len(pattern) > maxPatternBytes {
		return nil, false, fmt.Errorf("it is longer than %d bytes", maxPatternBytes)
	}
	expression, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, false, errNotExpressible
	}
	branches, err := expand(expression)
	if err != nil {
		return nil, false, err
	}
	for _, branch := range branches {
		s, less, err := selectorOf(branch)
		if err != nil {
			return nil, false, err
		}
		if s != (selector{}) && !slices.Contains(list, s) { // no queue or exchange has the empty name
			list = append(list, s)
		}
		narrowed = narrowed || less
	}
	return list, narrowed, nil
}

// expand rewrites an expression as a list of alternatives. For example, a(b|c) becomes ab and ac.
func expand(e *syntax.Regexp) ([][]rune, error) {
	switch e.Op {
	case syntax.OpEmptyMatch:
		return [][]rune{nil}, nil
	case syntax.OpBeginText:
		return [][]rune{{textBegin}}, nil
	case syntax.OpEndText:
		return [][]rune{{textEnd}}, nil
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return [][]rune{{anyOne}}, nil
	case syntax.OpLiteral:
		if e.Flags&syntax.FoldCase == 0 {
			return [][]rune{e.Rune}, nil
		}
	case syntax.OpStar, syntax.OpPlus:
		if of := e.Sub[0].Op; of != syntax.OpAnyChar && of != syntax.OpAnyCharNotNL {
			break
		}
		if e.Op == syntax.OpPlus {
			return [][]rune{{anyText, anyOne}}, nil
		}
		return [][]rune{{anyText}}, nil
	case syntax.OpCharClass:
		return expandClass(e.Rune)
	case syntax.OpCapture:
		return expand(e.Sub[0])
	case syntax.OpQuest:
		branches, err := expand(e.Sub[0])
		return append(branches, nil), err
	case syntax.OpAlternate, syntax.OpConcat:
		return expandList(e)
	}
	return nil, errNotExpressible
}

func expandClass(ranges []rune) (branches [][]rune, err error) {
	for bounds := range slices.Chunk(ranges, 2) {
		if len(branches)+int(bounds[1]-bounds[0]) >= maxSelectors {
			return nil, errNotExpressible
		}
		for r := bounds[0]; r <= bounds[1]; r++ {
			branches = append(branches, []rune{r})
		}
	}
	return branches, nil
}

// expandList expands an alternation or a concatenation.
func expandList(e *syntax.Regexp) ([][]rune, error) {
	var all [][]rune
	for i, sub := range e.Sub {
		branches, err := expand(sub)
		if err != nil {
			return nil, err
		}
		if e.Op == syntax.OpAlternate || i == 0 {
			all = append(all, branches...)
		} else if len(all)*len(branches) > maxSelectors {
			return nil, errTooManyNames
		} else {
			heads := all
			all = nil
			for _, head := range heads {
				for _, tail := range branches {
					all = append(all, slices.Concat(head, tail))
				}
			}
		}
		if len(all) > maxSelectors {
			return nil, errTooManyNames
		}
	}
	return all, nil
}

// selectorOf translates one of the alternatives that expand returned to a selector.
func selectorOf(branch []rune) (s selector, narrowed bool, err error) {
	var anchored, closed, open bool
	for len(branch) > 0 && branch[0] == textBegin {
		branch, anchored = branch[1:], true
	}
	for len(branch) > 0 && branch[len(branch)-1] == textEnd {
		branch, closed = branch[:len(branch)-1], true
	}
	for len(branch) > 0 && branch[len(branch)-1] == anyText {
		branch, open = branch[:len(branch)-1], true
	}
	switch {
	case slices.Equal(branch, []rune{anyText, anyOne}): // .+
		return selector{prefix: true}, false, nil
	case len(branch) == 0:
		return selector{prefix: open || !anchored || !closed}, false, nil
	case branch[0] < 0 || (!anchored && !open):
		return s, false, errNotExpressible
	}
	var name strings.Builder
	for _, r := range branch {
		if r == anyOne {
			r, narrowed = '.', true
		}
		if r < 0 {
			return s, false, errNotExpressible
		}
		name.WriteRune(r)
	}
	return selector{name.String(), open || !closed}, narrowed || !anchored, nil
}

// patternOf returns the permission pattern that matches what the selectors select.
func patternOf(list []selector) string {
	var branches []string
	for _, s := range list {
		switch {
		case s.prefix && s.name == "":
			return ".*"
		case s.prefix:
			branches = append(branches, "^"+regexp.QuoteMeta(s.name)+".*")
		default:
			branches = append(branches, "^"+regexp.QuoteMeta(s.name)+"$")
		}
	}
	if len(branches) == 0 {
		return "^$"
	}
	slices.Sort(branches)
	return strings.Join(slices.Compact(branches), "|")
}
