package jsonschema

import (
	"slices"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// entrySteps is the cost of an entry in one of the comparison's maps.
const entrySteps = 24

// mode selects what a comparison tolerates.
type mode uint8

const (
	// identical tolerates no difference in constraints.
	identical mode = iota
	// exact requires that every value of the writer is valid for the reader. It applies below "not".
	exact
	// strict follows Confluent's registry, which also lets a reader require a property that has a default, drop
	// patternProperties from a closed object, and have alternatives in oneOf that overlap.
	strict
	// lenient also assumes that writers do not use the names of optional properties that they do not declare.
	lenient
)

type question struct {
	reader, writer term
	mode           mode
}

type answer struct {
	problem *problem
	used    bool
}

// comparison decides whether a reader covers a writer, which means that it accepts the writer's values. Each
// constraint of the reader needs a counterpart in the writer that is at least as tight. Everything else is rejected.
type comparison struct {
	budget
	mode    mode
	answers map[question]*answer
	trail   []*question     // the questions with a positive answer, which may rest on one that is still open
	lists   map[term][]term // the parts of whole terms, and the branches of unions
	cursors map[term]int    // where the last search in such a list succeeded
}

func (s *schema) CanRead(writer format.Schema, policy format.Policy) []string {
	w, ok := writer.(*schema)
	switch {
	case !ok:
		return []string{"The reader is a JSON schema, but the writer is not."}
	case s.text == w.text && slices.Equal(s.imports, w.imports):
		return nil
	case s.dynamic || w.dynamic:
		if s.Normalized() == w.Normalized() && slices.Equal(s.imports, w.imports) {
			return nil
		}
		return []string{"The reader or the writer overrides a dynamic anchor, so changes cannot be checked."}
	case policy == format.Lenient:
		return compare(s.root, w.root, lenient)
	}
	return compare(s.root, w.root, strict)
}

func compare(reader, writer *node, m mode) []string {
	c := comparison{mode: m, answers: map[question]*answer{}, lists: map[term][]term{}, cursors: map[term]int{}}
	p := c.schemas(reader, writer)
	if !c.spend(0) {
		return []string{"The reader and the writer are too complex to compare."}
	}
	if p == nil {
		return nil
	}
	return p.reasons()
}

// memoized decides each question once. A recursive schema leads back to an open question, which is assumed to have a
// positive answer. If that turns out to be wrong, the positive answers since then are forgotten.
func (c *comparison) memoized(q question, decide func() *problem) *problem {
	defer c.leave()
	if !c.enter() {
		return failed
	}
	if a := c.answers[q]; a != nil {
		a.used = true
		return a.problem
	}
	c.spend(2 * entrySteps)
	a, start := &answer{}, len(c.trail)
	c.answers[q] = a
	a.problem = decide()
	if a.problem == nil {
		c.trail = append(c.trail, new(q))
	} else if a.used {
		for _, doubtful := range c.trail[start:] {
			delete(c.answers, *doubtful)
		}
		c.trail = c.trail[:start]
	}
	return a.problem
}

func (c *comparison) schemas(r, w *node) *problem { return c.covers(whole(r), whole(w)) }

func (c *comparison) covers(r, w term) *problem {
	switch {
	case !c.spend(1):
		return failed
	case r.node == anything || w.node == nothing:
		return nil
	case r.isWhole() && w.isWhole() && c.same(r.node, w.node):
		return nil
	}
	return c.memoized(question{r, w, c.mode}, func() *problem {
		if r.isWhole() {
			return c.allParts(r, w)
		}
		return c.part(r, w)
	})
}

func (c *comparison) allParts(r, w term) *problem {
	parts := c.parts(r)
	if p := c.restructured(r, w); p != nil {
		return p
	}
	var list problems
	for i := 0; i < len(parts) && c.spend(0); i++ {
		list.add("", c.covers(parts[i], w))
	}
	return c.join(list)
}

// restructured refuses two changes of structure that can be harmless, because Confluent's registry refuses them.
func (c *comparison) restructured(r, w term) *problem {
	ours, theirs := c.parts(r), c.parts(w)
	if !c.spend(len(theirs)) || slices.ContainsFunc(theirs, term.isUnion) {
		return nil
	}
	combined := func(t term) bool { return c.spend(1) && len(c.parts(t)) != 1 }
	if len(ours) == 1 && ours[0].isUnion() && len(theirs) > 1 && !slices.ContainsFunc(c.branches(ours[0]), combined) {
		return c.problemf("the reader has alternatives, but none of them has the writer's combination of constraints")
	}
	if k := r.node.get("allOf"); len(k.subs) > 1 && len(ours) > 1 && len(theirs) == 1 && w.node.get(k.name) == absent {
		return c.added(k)
	}
	return nil
}

// part compares one part of the reader with any term of the writer.
func (c *comparison) part(r, w term) *problem {
	parts := c.parts(w)
	switch len(parts) {
	case 0:
		w = baseOf(anything)
	case 1:
		w = parts[0]
	default:
		p := c.search(w, len(parts), func(i int) (term, term) { return r, parts[i] })
		if p != nil && r.isUnion() && !slices.ContainsFunc(parts, term.isUnion) {
			return c.anyBranch(r, w)
		}
		return p
	}
	switch {
	case w.node == nothing:
		return nil
	case r.base && w.base:
		return c.base(r, w)
	case r.keyword != nil && w.keyword != nil && !r.is("if") && c.sameKeyword(r.keyword, w.keyword):
		return nil
	case w.isUnion():
		branches := c.branches(w)
		if r.is("oneOf") && !w.is("oneOf") && len(branches) > 1 && len(r.keyword.subs) > 1 {
			return c.problemf("the reader has oneOf where the writer has anyOf or a list of types")
		}
		var list problems
		for i := 0; i < len(branches) && c.spend(0); i++ {
			list.add("", c.covers(r, branches[i]))
		}
		return c.join(list)
	case r.base:
		return c.base(r, baseOf(anything))
	case r.isUnion():
		return c.anyBranch(r, w)
	}
	return c.general(r, w)
}

func (c *comparison) anyBranch(r, w term) *problem {
	branches := c.branches(r)
	if len(branches) == 0 || (c.mode == exact && r.is("oneOf")) {
		return c.changed(r.keyword)
	}
	p := c.search(r, len(branches), func(i int) (term, term) { return branches[i], w })
	if p != nil && w.base && !slices.ContainsFunc(branches, func(b term) bool { return c.affinity(b, w) > 0 }) {
		return c.problemf("the writer allows %v, but no alternative of the reader does", w.types)
	}
	return p
}

// search looks for a pair in which the reader covers the writer. Otherwise, it returns the problem of the most similar
// pair. It begins at the last match in the list, so two long lists in the same order take linear time.
func (c *comparison) search(list term, count int, pair func(int) (r, w term)) *problem {
	similar, highest := -1, -1
	rank := func() {
		for i := 0; i < count && c.spend(1); i++ {
			if score := c.affinity(pair(i)); score > highest {
				similar, highest = i, score
			}
		}
	}
	start := c.cursors[list]
	for offset := 0; offset < count && c.spend(0); offset++ {
		i := (start + offset) % count
		r, w := pair(i)
		if c.covers(r, w) != nil {
			continue
		}
		// Leniently, an open object covers every unrelated object, which would hide a change of the related one.
		if c.mode == lenient && c.in(strict, r, w) != nil {
			if similar < 0 {
				rank()
			}
			if c.affinity(r, w) < highest {
				continue
			}
		}
		c.cursors[list] = i
		return nil
	}
	rank()
	return c.covers(pair(max(similar, 0)))
}

// in is covers in another mode.
func (c *comparison) in(m mode, r, w term) *problem {
	defer func(previous mode) { c.mode = previous }(c.mode)
	c.mode = m
	return c.covers(r, w)
}
