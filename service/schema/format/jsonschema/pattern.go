package jsonschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"
)

// maxCachedSteps limits the compiled patterns that stay in memory, to about 16 MB. A single larger pattern, within the
// budget of an operation, is not kept.
const maxCachedSteps = 2_000_000

// pattern is a compiled regular expression.
type pattern struct {
	regexp       *regexp.Regexp // nil if Go does not support it
	counted      *syntax.Regexp // set instead of regexp if only the counts of its repetitions are too large for Go
	instructions int
	steps        int // the cost of compiling it
}

// compiled is shared by all schemas, because a pattern can be thousands of times larger than its text.
var compiled patternCache

type patternCache struct {
	mu       sync.Mutex // guards the other fields
	patterns map[string]*pattern
	steps    int
}

func (c *patternCache) get(text string) *pattern {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.patterns[text]
}

func (c *patternCache) put(text string, p *pattern) {
	if p.steps > maxCachedSteps {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.patterns == nil || c.steps+p.steps > maxCachedSteps {
		c.patterns, c.steps = map[string]*pattern{}, 0
	}
	c.patterns[strings.Clone(text)] = p
	c.steps += p.steps
}

// translate rewrites the escapes \uXXXX in Go's syntax.
func translate(text string) string {
	var b strings.Builder
	for {
		plain, rest, _ := strings.Cut(text, `\`)
		switch {
		case rest == "":
			return b.String() + text
		case rest[0] == 'u' && len(rest) >= 5:
			b.WriteString(plain + `\x{` + rest[1:5] + `}`)
			text = rest[5:]
		default:
			b.WriteString(text[:len(plain)+2])
			text = rest[1:]
		}
	}
}

// parseSteps estimates the cost of parsing. Unicode classes are large, and ignoring case visits a whole range.
func parseSteps(text string) int {
	steps := 100 + 64*int64(len(text)) + 10_000*int64(strings.Count(text, `\p`)+strings.Count(text, `\P`))
	hasFlags := strings.Count(text, "(?") > strings.Count(text, "(?:")
	wide := strings.Contains(text, `\x{`) || strings.Contains(text, `\u`) || utf8.RuneCountInString(text) < len(text)
	if hasFlags && wide {
		steps += 100_000 * int64(strings.Count(text, "-"))
	}
	return int(min(steps, maxSteps+1))
}

// expandedSize estimates the instructions after repetitions are written out.
func expandedSize(re *syntax.Regexp) int64 {
	size := int64(1)
	if re.Op == syntax.OpLiteral {
		size = int64(len(re.Rune))
	}
	for _, sub := range re.Sub {
		size += expandedSize(sub)
	}
	return min(size*int64(max(re.Min, re.Max, 1)), maxSteps)
}

// unbalanced reports whether a pattern is invalid in every dialect. It skips the check if the budget is exhausted.
func (b *budget) unbalanced(text string) bool {
	if !b.spend(4 * parseSteps(text)) {
		return false
	}
	_, err := syntax.Parse(translate(text), syntax.Perl)
	e, ok := errors.AsType[*syntax.Error](err)
	codes := []syntax.ErrorCode{syntax.ErrMissingBracket, syntax.ErrMissingParen, syntax.ErrUnexpectedParen}
	return ok && slices.Contains(codes, e.Code)
}

// pattern compiles a pattern. A cached one costs the same, so that results do not depend on the cache.
func (b *budget) pattern(text string) *pattern {
	if p := compiled.get(text); p != nil {
		b.spend(p.steps)
		return p
	}
	p := &pattern{steps: parseSteps(text)}
	if !b.spend(p.steps) {
		return p
	}
	// The empty group turns off Go's one-pass analysis, which needs quadratic memory.
	translated := "()" + translate(text)
	if tree, err := syntax.Parse(translated, syntax.Perl); err == nil {
		p.instructions = int(expandedSize(tree))
		// A match can have two threads for each instruction, and each thread has two offsets for each group.
		steps := int(min(int64(p.instructions)*int64(64+4*tree.MaxCap()), maxSteps))
		p.steps += steps
		if !b.spend(steps) {
			return p
		}
		p.regexp, _ = regexp.Compile(translated) // nil means unsupported
	} else {
		p.counted = parseCounted(translate(text))
	}
	compiled.put(text, p)
	return p
}

// match reports whether s contains a match of the pattern, and whether that could be determined.
func (b *budget) match(text, s string) (matches, known bool) {
	if !b.read(text) {
		return false, false
	}
	p := b.patterns[text]
	if p == nil {
		if b.patterns == nil {
			b.patterns = map[string]*pattern{}
		}
		p = b.pattern(text)
		b.patterns[text] = p
	}
	if p.counted != nil {
		matches = b.matchCounted(p.counted, s)
		return matches, b.spend(1)
	}
	b.steps += int64(p.instructions) * int64(len(s)+1) / bytesPerStep
	if !b.spend(1) || p.regexp == nil {
		return false, false
	}
	return p.regexp.MatchString(s), true
}

// maxUnchecked limits the patterns that Unchecked names.
const maxUnchecked = 20

func (s *schema) Unchecked() (warnings []string) {
	var b budget
	for _, k := range s.patterns {
		for _, text := range k.names {
			if b.patterns[text] != nil {
				continue
			}
			switch _, known := b.match(text, ""); {
			case known:
			case !b.spend(0) || len(warnings) == maxUnchecked:
				return append(warnings, "the schema has too many patterns to list all that are not checked")
			default:
				warnings = append(warnings,
					fmt.Sprintf("the pattern %#.200q is not checked, because its syntax is not supported", text))
			}
		}
	}
	return warnings
}
