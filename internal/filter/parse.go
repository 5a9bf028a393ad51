package filter

import (
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// parser parses this grammar. Keywords are case-insensitive.
//
//	condition:  conjunction { OR conjunction }
//	conjunction: negation { AND negation }
//	negation:   NOT negation | predicate
//	predicate:  sum [ (= | <> | != | < | <= | > | >=) sum | IS [NOT] NULL
//	                  | [NOT] (BETWEEN sum AND sum | IN (literal, ...) | LIKE text [ESCAPE text]
//	                           | CONTAINS text | STARTSWITH text | ENDSWITH text) ]
//	sum:        product { (+ | -) product }
//	product:    factor { (* | /) factor }
//	factor:     (+ | -) factor | number | 'text' | TRUE | FALSE | name | "name" | ( condition )
type parser struct {
	text string
	amqp bool // see AMQPSQL
	at   int  // the position after the current token
	now  token
	err  *SyntaxError
}

type token struct {
	kind  tokenKind
	s     string // the token's text, without quotes
	place int
}

type tokenKind uint8

const (
	end tokenKind = iota
	word
	quotedName
	quotedText
	number
	symbol
)

func (t token) String() string {
	if t.kind == end {
		return "the end"
	}
	return strconv.Quote(t.s)
}

func (p *parser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = &SyntaxError{p.now.place, fmt.Sprintf(format, args...)}
	}
	p.now, p.at = token{place: p.now.place}, len(p.text)
}

// advance reads the next token into p.now.
func (p *parser) advance() {
	rest := strings.TrimLeftFunc(p.text[p.at:], unicode.IsSpace)
	p.at = len(p.text) - len(rest)
	p.now = token{place: p.at}
	if rest == "" {
		return
	}
	r, size := utf8.DecodeRuneInString(rest)
	switch {
	case r == '\'' || r == '"':
		p.quoted(byte(r))
		return
	case p.amqp && r == '[':
		p.quoted(']')
		return
	case p.amqp && strings.HasPrefix(rest, "0x"):
		p.binary(rest[2:])
		return
	case r >= '0' && r <= '9' || r == '.' && len(rest) > 1 && rest[1] >= '0' && rest[1] <= '9':
		size = numberLength(rest)
		p.now.kind = number
	case nameStart(r):
		// The name of an annotation always has a hyphen.
		annotation := p.amqp && (strings.HasPrefix(rest, "m.") || strings.HasPrefix(rest, "message_annotations."))
		size = len(rest) - len(strings.TrimLeftFunc(rest, func(r rune) bool {
			return nameStart(r) || unicode.IsDigit(r) || r == '.' || (annotation && r == '-')
		}))
		p.now.kind = word
	default:
		if i := slices.IndexFunc([]string{"<>", "<=", ">=", "!="}, func(s string) bool { return strings.HasPrefix(rest, s) }); i >= 0 {
			size = 2
		}
		p.now.kind = symbol
	}
	p.now.s = rest[:size]
	p.at += size
}

func nameStart(r rune) bool { return r == '_' || r == '$' || unicode.IsLetter(r) }

// numberLength returns the length of the number at the start of s: digits, with an optional point and exponent.
func numberLength(s string) int {
	digits := func(i int) int {
		for i < len(s) && s[i] >= '0' && s[i] <= '9' {
			i++
		}
		return i
	}
	i := digits(0)
	if i < len(s) && s[i] == '.' {
		i = digits(i + 1)
	}
	if i < len(s) && (s[i] == 'e' || s[i] == 'E') {
		e := i + 1
		if e < len(s) && (s[e] == '+' || s[e] == '-') {
			e++
		}
		if behind := digits(e); behind > e {
			i = behind
		}
	}
	return i
}

// quoted reads up to the closing quote. A doubled quote stands for one quote character.
func (p *parser) quoted(quote byte) {
	var b strings.Builder
	for i := p.at + 1; i < len(p.text); i++ {
		if p.text[i] != quote {
			b.WriteByte(p.text[i])
			continue
		}
		if i+1 < len(p.text) && p.text[i+1] == quote {
			b.WriteByte(quote)
			i++
			continue
		}
		p.at = i + 1
		p.now.s, p.now.kind = b.String(), quotedText
		if quote == ']' || (quote == '"' && !p.amqp) {
			p.now.kind = quotedName
		}
		return
	}
	p.fail("the closing %c is missing", quote)
}

// binary reads the hexadecimal digits at the start of s as text.
func (p *parser) binary(s string) {
	digits := s[:len(s)-len(strings.TrimLeft(s, "0123456789abcdefABCDEF"))]
	b, err := hex.DecodeString(digits)
	p.at += len("0x") + len(digits)
	p.now.s, p.now.kind = string(b), quotedText
	if err != nil {
		p.fail("a binary constant needs an even number of digits")
	}
}

// keyword consumes the current token if it is the keyword w, and reports whether it did.
func (p *parser) keyword(w string) bool {
	if p.now.kind != word || !strings.EqualFold(p.now.s, w) {
		return false
	}
	p.advance()
	return true
}

func (p *parser) sign(s string) bool {
	if p.now.kind != symbol || p.now.s != s {
		return false
	}
	p.advance()
	return true
}

func (p *parser) must(ok bool, what string) {
	if !ok {
		p.fail("%s is expected, not %s", what, p.now)
	}
}

func (p *parser) condition(depth int) node {
	if depth > maxDepth {
		p.fail("more than %d nested parentheses, NOTs or signs", maxDepth)
		return constant{}
	}
	list := some{p.conjunction(depth)}
	for p.keyword("OR") {
		list = append(list, p.conjunction(depth))
	}
	if len(list) == 1 {
		return list[0]
	}
	return list
}

func (p *parser) conjunction(depth int) node {
	list := every{p.negation(depth)}
	for p.keyword("AND") {
		list = append(list, p.negation(depth))
	}
	if len(list) == 1 {
		return list[0]
	}
	return list
}

func (p *parser) negation(depth int) node {
	if p.keyword("NOT") {
		depth++
		if depth > maxDepth {
			p.fail("more than %d nested parentheses, NOTs or signs", maxDepth)
			return constant{}
		}
		return not{p.negation(depth)}
	}
	return p.predicate(depth)
}

var comparisons = map[string]uint8{"=": equal, "<>": less | greater, "!=": less | greater, "<": less, "<=": less | equal, ">": greater, ">=": greater | equal}

func (p *parser) predicate(depth int) node {
	x := p.sum(depth)
	if accept := comparisons[p.now.s]; accept != 0 && p.now.kind == symbol {
		p.advance()
		if p.amqp {
			return typedComparison{x, p.sum(depth), accept}
		}
		return comparison{x, p.sum(depth), accept}
	}
	if p.keyword("IS") {
		negated := p.keyword("NOT")
		p.must(p.keyword("NULL"), "NULL")
		return negate(negated, isNull{x})
	}
	negated := p.keyword("NOT")
	switch {
	case p.keyword("BETWEEN"):
		low := p.sum(depth)
		p.must(p.keyword("AND"), "AND")
		return negate(negated, between{x, low, p.sum(depth)})
	case p.amqp && p.keyword("IN"):
		return negate(negated, p.expressions(x, depth))
	case p.amqp && p.keyword("LIKE"):
		return negate(negated, p.like(stringOnly{x}))
	case p.keyword("IN"):
		return negate(negated, p.list(x))
	case p.keyword("LIKE"):
		return negate(negated, p.like(x))
	case p.keyword("CONTAINS"):
		return negate(negated, part{x, strings.Contains, p.literalText()})
	case p.keyword("STARTSWITH"):
		return negate(negated, part{x, strings.HasPrefix, p.literalText()})
	case p.keyword("ENDSWITH"):
		return negate(negated, part{x, strings.HasSuffix, p.literalText()})
	case negated:
		p.fail("BETWEEN, IN, LIKE, CONTAINS, STARTSWITH or ENDSWITH is expected after NOT, not %s", p.now)
	}
	return x
}

func negate(negated bool, n node) node {
	if negated {
		return not{n}
	}
	return n
}

func (p *parser) literalText() string {
	s := p.now.s
	if p.now.kind != quotedText {
		p.fail("a text in single quotes is expected, not %s", p.now)
	}
	p.advance()
	return s
}

func (p *parser) list(x node) node {
	n := in{x: x, texts: map[string]bool{}}
	p.must(p.sign("("), "(")
	for p.err == nil {
		if p.now.kind == quotedText {
			n.texts[p.literalText()] = true
		} else {
			minus := p.sign("-")
			v := p.number()
			if minus {
				v = arithmetic{'-', constant{Int(0)}, constant{v}}.eval(nil)
			}
			n.numbers = append(n.numbers, v)
		}
		if !p.sign(",") {
			p.must(p.sign(")"), ", or )")
			break
		}
	}
	return n
}

// expressions is like list for the dialect of AMQP 1.0, which allows any sum as an element.
func (p *parser) expressions(x node, depth int) node {
	n := typedIn{x: x, texts: map[string]bool{}}
	p.must(p.sign("("), "(")

	for more := true; more; more = p.sign(",") {
		element := p.sum(depth + 1)
		if literal, ok := element.(constant); ok && literal.v.kind == text {
			n.texts[literal.v.s] = true
		} else {
			n.others = append(n.others, element)
		}
	}

	p.must(p.sign(")"), ", or )")
	return n
}

func (p *parser) number() Value {
	s := p.now.s
	if p.now.kind != number {
		p.fail("a number or a text in single quotes is expected, not %s", p.now)
		return Value{}
	}
	if i, err := strconv.ParseInt(s, 10, 64); err == nil {
		p.advance()
		return Int(i)
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || math.IsInf(f, 0) {
		p.fail("%s is too large", s)
	}
	p.advance()
	return Float(f)
}

func (p *parser) like(x node) node {
	pattern := p.literalText()
	place, escape := p.now, rune(0)
	if p.keyword("ESCAPE") {
		place = p.now
		if s := p.literalText(); utf8.RuneCountInString(s) == 1 {
			escape, _ = utf8.DecodeRuneInString(s)
		} else if p.err == nil {
			p.now = place
			p.fail("ESCAPE needs exactly one character")
		}
	}
	n := like{x: x}
	var elements []rune
	escaped := false
	for _, r := range pattern {
		switch {
		case escaped && r != '%' && r != '_' && r != escape:
			p.now = place
			p.fail("the escape character precedes %q; it may only precede %%, _ and itself", r)
			return n
		case escaped:
			escaped = false
			elements = append(elements, r)
		case r == escape && escape != 0:
			escaped = true
		case r == '%':
			elements = append(elements, anyText)
		case r == '_':
			elements = append(elements, anyCharacter)
		default:
			elements = append(elements, r)
		}
	}
	if escaped {
		p.now = place
		p.fail("the pattern ends with the escape character")
	}
	n.segments = segmentsOf(elements)
	return n
}

func (p *parser) sum(depth int) node     { return p.chain(depth, p.product, "+", "-") }
func (p *parser) product(depth int) node { return p.chain(depth, p.factor, "*", "/") }

// chain parses operands that are joined by the left-associative operators a and b.
func (p *parser) chain(depth int, operand func(int) node, a, b string) node {
	x := operand(depth)
	for op := p.now.s; p.sign(a) || p.sign(b) || (p.amqp && b == "/" && p.sign("%")); op = p.now.s {
		if p.amqp && op == "/" {
			op = string(floatDivision)
		}
		x = arithmetic{op[0], x, operand(depth)}
	}
	return x
}

// reserved lists the keywords, which can be used as property names only in quotes. The dialect of AMQP 1.0 does not
// reserve those of its extensions.
var (
	reserved   = []string{"AND", "OR", "NOT", "IS", "NULL", "IN", "LIKE", "ESCAPE"}
	extensions = []string{"BETWEEN", "CONTAINS", "STARTSWITH", "ENDSWITH"}
)

func (p *parser) isReserved(name string) bool {
	matches := func(keyword string) bool { return strings.EqualFold(keyword, name) }
	return slices.ContainsFunc(reserved, matches) || (!p.amqp && slices.ContainsFunc(extensions, matches))
}

func (p *parser) factor(depth int) node {
	t := p.now
	switch {
	case depth > maxDepth:
		p.fail("more than %d nested parentheses, NOTs or signs", maxDepth)
	case p.sign("-"):
		return arithmetic{'-', constant{Int(0)}, p.factor(depth + 1)}
	case p.sign("+"):
		return arithmetic{'+', constant{Int(0)}, p.factor(depth + 1)}
	case p.sign("("):
		n := p.condition(depth + 1)
		p.must(p.sign(")"), ")")
		return n
	case t.kind == number:
		return constant{p.number()}
	case t.kind == quotedText:
		p.advance()
		return constant{Value{kind: text, s: t.s}}
	case t.kind == quotedName && p.amqp:
		p.advance()
		return property("a." + t.s)
	case t.kind == quotedName:
		p.advance()
		return property(t.s)
	case p.amqp && strings.HasPrefix(p.text[p.at:], "(") && p.keyword("UTC"):
		p.must(p.sign("(") && p.sign(")"), ")")
		return clock{}
	case p.keyword("TRUE"):
		return constant{boolean(true)}
	case p.keyword("FALSE"):
		return constant{boolean(false)}
	case t.kind == word && !p.isReserved(t.s):
		p.advance()
		return property(t.s)
	default:
		p.fail("a property, a number or a text in single quotes is expected, not %s", t)
	}
	return constant{}
}
