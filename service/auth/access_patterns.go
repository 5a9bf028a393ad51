package auth

// This file has the patterns of RabbitMQ's permissions. RabbitMQ has no derived queues, so a pattern that was written
// to exclude the queue secret can match %DLQ%secret by accident.

import (
	"regexp"
	"regexp/syntax"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// namePattern matches names or routing keys. The zero value matches nothing.
type namePattern struct {
	all bool // the common pattern .* needs no search
	re  *regexp.Regexp
	// derived has the alternatives of re that spell out a %, and were therefore written for derived queues. It may be
	// nil.
	derived *regexp.Regexp
}

func compilePattern(text string) (p namePattern) {
	switch text {
	case ".*":
		return namePattern{all: true}
	case "": // as in RabbitMQ
		text = "^$"
	}
	p.re, _ = regexp.Compile(text) // nil if it is invalid
	if tree, err := syntax.Parse(text, syntax.Perl); err == nil {
		if tree = withPercent(tree); tree != nil {
			p.derived, _ = regexp.Compile(tree.String())
		}
	}
	return p
}

// withPercent narrows an expression to alternatives that contain a literal %. It returns nil if there are none.
func withPercent(re *syntax.Regexp) *syntax.Regexp {
	if re.Op == syntax.OpLiteral && slices.Contains(re.Rune, '%') {
		return re
	}

	var alternatives []*syntax.Regexp
	for i, sub := range re.Sub {
		narrowed := withPercent(sub)
		switch {
		case narrowed == nil:
		case re.Op == syntax.OpConcat:
			re.Sub[i] = narrowed
			return re
		default: // an alternation, a group, or a repetition, which must then occur once
			alternatives = append(alternatives, narrowed)
		}
	}
	if len(alternatives) == 0 {
		return nil
	}
	return &syntax.Regexp{Op: syntax.OpAlternate, Sub: alternatives}
}

func (p namePattern) matches(name string) bool {
	return p.all || (p.re != nil && p.re.MatchString(name))
}

// covers reports whether the pattern applies to a queue or an exchange. It applies to a derived queue only if it was
// written for that queue, or also applies to the queue's origin.
func (p namePattern) covers(img *meta.Image, res resource) bool {
	if p.all {
		return true
	}
	for {
		name := res.scoped.Name
		if !p.matches(name) {
			return false
		}
		origin, isDerived := res.origin(img)
		if !isDerived || (p.derived != nil && p.derived.MatchString(name)) {
			return true
		}
		if _, truncated := options.Truncated(name); truncated && origin.topic == nil {
			return false // the origin's name is unknown
		}
		res = origin
	}
}
