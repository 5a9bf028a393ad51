// Package filter matches messages by their properties, with an SQL expression or a list of tags. It does no I/O.
//
// An SQL expression is a WHERE clause over the properties, with three-valued logic: a comparison with a missing
// property is unknown, and an unknown condition does not match.
//
//	region = 'eu' AND (amount > 100 OR vip) AND code NOT LIKE 'test\_%' ESCAPE '\'
//
// The other operand of a comparison determines a property's type. Compared with a number it is read as a number, and
// compared with a string as a string. This is needed because Kafka headers are always strings, while AMQP headers may
// be either.
package filter

import (
	"fmt"
	"slices"
	"strings"
)

const (
	// MaxLength limits the length of an expression, in bytes.
	MaxLength = 32 << 10
	maxDepth  = 200 // nesting of parentheses, NOTs and signs
)

// Filter is a compiled expression. It is immutable.
type Filter struct{ root node }

// Match reports whether a message matches. The function get returns a property of the message, or the zero Value if the
// property is missing.
func (f *Filter) Match(get func(name string) Value) bool { return f.root.eval(get).truth() == yes }

// SyntaxError describes an error in an expression.
type SyntaxError struct {
	Place int // byte offset of the error
	Msg   string
}

func (e *SyntaxError) Error() string { return fmt.Sprintf("at character %d: %s", e.Place+1, e.Msg) }

// TagProperty is the message property that a filter from Tags checks. RocketMQ clients set it on messages.
const TagProperty = "TAGS"

// Tags compiles a list of tags, "a || b". The tag * matches every message, including one without a tag.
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
func SQL(expression string) (*Filter, error) { return compile(expression, false) }

// AMQPSQL compiles a condition in the dialect of AMQP 1.0 filter expressions, as RabbitMQ evaluates them. There, double
// quotes enclose text, and values keep their types; see typed.go. Brackets enclose the name of an application property,
// which gets the prefix "a.". The dialect adds %, UTC() and binary constants such as 0xff.
func AMQPSQL(expression string) (*Filter, error) { return compile(expression, true) }

func compile(expression string, amqp bool) (*Filter, error) {
	if len(expression) > MaxLength {
		return nil, &SyntaxError{Msg: fmt.Sprintf("the expression has %d bytes, the limit is %d", len(expression), MaxLength)}
	}
	p := &parser{text: expression, amqp: amqp}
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

// MaxCost limits how many passes over property values an expression may make for one message.
const MaxCost = 500

// CheckCost rejects an expression that could be slow to evaluate. Call it when a client supplies the expression. Stored
// expressions are not checked again, so they keep working.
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
