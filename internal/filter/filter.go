// Package filter decides by a message's properties whether somebody wants it: by an expression of SQL's, or by tags. It is pure.
//
// SQL's conditions are those of a WHERE clause over the properties, with three values: what compares a missing property is neither true nor false but
// unknown, and an unknown condition does not match.
//
//	region = 'eu' AND (amount > 100 OR vip) AND code NOT LIKE 'test\_%' ESCAPE '\'
//
// The other side of a comparison decides what kind of value a property is. Compared with a number it is read as a number, compared with text it is text:
// the headers of Kafka's clients are always text, and those of AMQP's clients may be either.
package filter

import (
	"fmt"
	"slices"
	"strings"
)

const (
	// MaxLength bounds an expression, in bytes.
	MaxLength = 32 << 10
	maxDepth  = 200 // of parentheses, NOTs and signs
)

// Filter is a compiled expression. It is immutable.
type Filter struct{ root node }

// Match says whether the message matches whose properties get returns. The zero Value is a missing property.
func (f *Filter) Match(get func(name string) Value) bool { return f.root.eval(get).truth() == yes }

// SyntaxError says what is wrong with an expression, and where.
type SyntaxError struct {
	Place int // bytes before it
	Msg   string
}

func (e *SyntaxError) Error() string { return fmt.Sprintf("at character %d: %s", e.Place+1, e.Msg) }

// TagProperty is the property that Tags looks at. RocketMQ's clients give it to messages.
const TagProperty = "TAGS"

// Tags compiles a list of tags, "a || b". The tag * stands for every message, also for one without a tag.
func Tags(expression string) (*Filter, error) {
	if len(expression) > MaxLength {
		return nil, &SyntaxError{Msg: fmt.Sprintf("the list of tags has %d bytes, the limit is %d", len(expression), MaxLength)}
	}
	set := map[string]bool{}
	place := 0
	for tag := range strings.SplitSeq(expression, "||") {
		name := strings.TrimSpace(tag)
		if name == "" {
			return nil, &SyntaxError{place, "a tag is missing; want TAG || TAG"}
		}
		if strings.Contains(name, "|") {
			return nil, &SyntaxError{place + strings.Index(tag, "|"), "tags are separated by ||"}
		}
		set[name] = true
		place += len(tag) + len("||")
	}
	if set["*"] {
		return &Filter{constant{boolean(true)}}, nil
	}
	return &Filter{in{x: property(TagProperty), texts: set}}, nil
}

// SQL compiles a condition.
func SQL(expression string) (*Filter, error) {
	if len(expression) > MaxLength {
		return nil, &SyntaxError{Msg: fmt.Sprintf("the expression has %d bytes, the limit is %d", len(expression), MaxLength)}
	}
	p := &parser{text: expression}
	p.advance()
	n := p.condition(0)
	if p.err == nil && p.now.kind != end {
		p.fail("AND, OR or the end is expected, not %s", p.now)
	}
	if p.err != nil {
		return nil, p.err
	}
	return &Filter{n}, nil
}

// Properties returns the names that an expression uses, sorted.
func (f *Filter) Properties() []string {
	var names []string
	f.root.walk(func(n node) {
		if p, ok := n.(property); ok {
			names = append(names, string(p))
		}
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// MaxCost bounds how often an expression may read through the properties of one message.
const MaxCost = 500

// CheckCost refuses an expression that could take long for one message. Callers ask when a client gives the expression. An expression
// that is already stored is never checked again, so it keeps working.
func (f *Filter) CheckCost() error {
	cost := 0
	f.root.walk(func(n node) {
		switch n := n.(type) {
		case property:
			cost++
		case like:
			cost += n.passes() - 1
		}
	})
	if cost > MaxCost {
		return fmt.Errorf("the expression is too expensive: its cost is %d, and the limit is %d. Each use of a property costs 1, "+
			"and so does each character between two %% if one of them is _. A list with IN costs 1", cost, MaxCost)
	}
	return nil
}
