package meta

import (
	"regexp"
	"strings"
)

// lookahead begins a negative lookahead. RE2 has none, but policies of RabbitMQ often begin with one, as in
// ^(?!amq\.).*, and that form equals two ordinary expressions. It needs KeptLevel.
const lookahead = "(?!"

// compilePolicyPattern returns the expression that a name must match, and the one that it must not match. The second
// is nil unless the pattern begins with negative lookaheads.
func compilePolicyPattern(
	text string, compile func(string) (*regexp.Regexp, error),
) (matches, unless *regexp.Regexp, err error) {
	excluded, rest := splitLookaheads(text)
	if len(excluded) == 0 {
		matches, err = compile(text)
		return matches, nil, err
	}
	if unless, err = compile("^(?:" + strings.Join(excluded, "|") + ")"); err != nil {
		return nil, nil, err
	}
	matches, err = compile("^(?:" + rest + ")")
	return matches, unless, err
}

// splitLookaheads returns the groups of the negative lookaheads after a pattern's leading ^, and the text after them.
// It returns no groups for a pattern of any other form.
func splitLookaheads(text string) (excluded []string, rest string) {
	rest, anchored := strings.CutPrefix(text, "^")
	for anchored && strings.HasPrefix(rest, lookahead) {
		rest = rest[len(lookahead):]
		end := indexOutsideGroups(rest, ")")
		if end < 0 {
			return nil, text
		}
		excluded = append(excluded, "(?:"+rest[:end]+")")
		rest = rest[end+1:]
	}

	// In ^(?!a)b|c, the lookahead restricts only the first alternative.
	if indexOutsideGroups(rest, "|)") >= 0 {
		return nil, text
	}
	return excluded, rest
}

// indexOutsideGroups returns the index of the first of the given operators that is not escaped, in a group or in a
// character class. It returns -1 if there is none.
func indexOutsideGroups(expr, operators string) int {
	depth, inClass := 0, false
	for i := 0; i < len(expr); i++ {
		switch c := expr[i]; {
		case c == '\\':
			i++
		case inClass:
			inClass = c != ']'
		case c == '[':
			inClass = true
		case depth == 0 && strings.IndexByte(operators, c) >= 0:
			return i
		case c == '(':
			depth++
		case c == ')':
			depth--
		}
	}
	return -1
}

// matchesName reports whether the policy's pattern selects a name.
func (p *QueuePolicy) matchesName(name string) bool {
	return p.matches != nil && p.matches.MatchString(name) && (p.unless == nil || !p.unless.MatchString(name))
}
