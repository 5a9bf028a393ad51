package jsonschema

// Go's regexp writes repetitions out, and therefore refuses counts whose product exceeds 1,000. This file matches such
// patterns on their syntax tree, where a large count costs nothing.

import (
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
)

// countOrQuoted matches a count such as {1,5}, and the escapes and classes in which braces are no count.
var countOrQuoted = regexp.MustCompile(`(?s)\\[pPx]\{\w*\}|\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|\{\d+,?\d*\}`)

// parseCounted parses a pattern with small counts, and then puts the real ones into the tree. It returns nil if the
// pattern has another problem.
func parseCounted(text string) *syntax.Regexp {
	var counts []string
	text = countOrQuoted.ReplaceAllStringFunc(text, func(token string) string {
		if token[0] != '{' {
			return token
		}
		counts = append(counts, strings.Trim(token, "{}"))
		return "{0,1}" // The parser would merge alternatives that begin with the same fixed count.
	})
	tree, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil
	}
	repeats := appendRepeats(nil, tree)
	if len(repeats) != len(counts) {
		return nil
	}
	for i, re := range repeats {
		least, most, isRange := strings.Cut(counts[i], ",")
		re.Min, _ = strconv.Atoi(least) // returns the nearest value if out of range
		re.Max, _ = strconv.Atoi(most)
		switch {
		case !isRange:
			re.Max = re.Min
		case most == "":
			re.Max = -1
		case re.Max < re.Min:
			return nil
		}
	}
	return tree
}

// appendRepeats lists the repetitions in the order of their counts in the text.
func appendRepeats(list []*syntax.Regexp, re *syntax.Regexp) []*syntax.Regexp {
	for _, sub := range re.Sub {
		list = appendRepeats(list, sub)
	}
	if re.Op == syntax.OpRepeat {
		list = append(list, re)
	}
	return list
}

// matchCounted reports whether s contains a match.
func (b *budget) matchCounted(re *syntax.Regexp, s string) bool {
	if !b.spend(2 * len(s)) {
		return false
	}
	m := treeMatcher{b, []rune(s)}
	if re.Op == syntax.OpConcat && re.Sub[0].Op == syntax.OpBeginText {
		return len(m.ends(re, []int{0})) > 0
	}
	starts := make([]int, len(m.text)+1)
	for i := range starts {
		starts[i] = i
	}
	return len(m.ends(re, starts)) > 0
}

// treeMatcher follows all matches in a text at once, so it never backtracks.
type treeMatcher struct {
	*budget
	text []rune
}

// ends returns the distinct positions at which a match can end, given those at which it can start.
func (m treeMatcher) ends(re *syntax.Regexp, starts []int) (ends []int) {
	if !m.spend(1+len(starts)) || len(starts) == 0 {
		return nil
	}
	switch re.Op {
	case syntax.OpConcat, syntax.OpCapture, syntax.OpEmptyMatch:
		for _, sub := range re.Sub {
			starts = m.ends(sub, starts)
		}
		return starts
	case syntax.OpAlternate:
		seen := map[int]bool{}
		for _, sub := range re.Sub {
			ends = append(ends, m.unseen(seen, m.ends(sub, starts))...)
		}
		return ends
	case syntax.OpQuest:
		return m.repeat(re.Sub[0], 0, 1, starts)
	case syntax.OpStar:
		return m.repeat(re.Sub[0], 0, -1, starts)
	case syntax.OpPlus:
		return m.repeat(re.Sub[0], 1, -1, starts)
	case syntax.OpRepeat:
		return m.repeat(re.Sub[0], re.Min, re.Max, starts)
	}
	ends = make([]int, 0, len(starts))
	for _, at := range starts {
		if width, ok := m.leaf(re, at); ok {
			ends = append(ends, at+width)
		}
	}
	return ends
}

// repeat is like ends for a repetition. If most is -1, it has no upper limit.
func (m treeMatcher) repeat(re *syntax.Regexp, least, most int, starts []int) []int {
	if len(starts) == 1 && (re.Op == syntax.OpCharClass || re.Op == syntax.OpAnyChar || re.Op == syntax.OpAnyCharNotNL) {
		return m.repeatCharacter(re, least, most, starts[0])
	}
	seen := map[int]bool{}
	m.spend(positionSteps)
	for count := 0; len(starts) > 0; count++ {
		if count >= least {
			starts = m.unseen(seen, starts) // Reaching a position again, with a higher count, adds nothing.
		}
		if count == most {
			break
		}
		starts = m.ends(re, starts)
	}
	return slices.Collect(maps.Keys(seen))
}

// repeatCharacter is the usual case of repeat, which reaches no position twice.
func (m treeMatcher) repeatCharacter(re *syntax.Regexp, least, most, start int) (ends []int) {
	for count := 0; m.spend(1); count++ {
		if count >= least {
			ends = append(ends, start+count)
		}
		if _, ok := m.leaf(re, start+count); !ok || count == most {
			break
		}
	}
	return ends
}

// positionSteps is the cost of remembering a position.
const positionSteps = 20

// unseen adds positions to a set, and returns those that are new.
func (m treeMatcher) unseen(seen map[int]bool, positions []int) (added []int) {
	for _, at := range positions {
		if !seen[at] && m.spend(positionSteps) {
			seen[at] = true
			added = append(added, at)
		}
	}
	return added
}

var assertions = map[syntax.Op]syntax.EmptyOp{
	syntax.OpBeginLine: syntax.EmptyBeginLine, syntax.OpEndLine: syntax.EmptyEndLine,
	syntax.OpBeginText: syntax.EmptyBeginText, syntax.OpEndText: syntax.EmptyEndText,
	syntax.OpWordBoundary: syntax.EmptyWordBoundary, syntax.OpNoWordBoundary: syntax.EmptyNoWordBoundary,
}

// leaf matches an expression without subexpressions at one position.
func (m treeMatcher) leaf(re *syntax.Regexp, at int) (width int, ok bool) {
	switch r := m.runeAt(at); re.Op {
	case syntax.OpLiteral:
		for i := range re.Rune {
			literal := syntax.Inst{Rune: re.Rune[i : i+1], Arg: uint32(re.Flags)}
			if !m.spend(1) || !literal.MatchRune(m.runeAt(at+i)) {
				return 0, false
			}
		}
		return len(re.Rune), true
	case syntax.OpCharClass:
		return 1, (&syntax.Inst{Rune: re.Rune}).MatchRune(r)
	case syntax.OpAnyChar:
		return 1, r >= 0
	case syntax.OpAnyCharNotNL:
		return 1, r >= 0 && r != '\n'
	default:
		return 0, syntax.EmptyOpContext(m.runeAt(at-1), r)&assertions[re.Op] != 0
	}
}

// runeAt returns -1 outside the text.
func (m treeMatcher) runeAt(i int) rune {
	if i < 0 || i >= len(m.text) {
		return -1
	}
	return m.text[i]
}
