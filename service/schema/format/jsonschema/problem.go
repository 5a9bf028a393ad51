package jsonschema

import (
	"slices"

	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
)

const maxCauses = 50

// problem says why a reader does not cover a writer; nil means that it does. Its paths are relative, so the result
// for two subschemas is valid wherever they are used.
type problem struct {
	format string
	args   []any
	causes []cause
}

type cause struct {
	field   string // empty for the same place
	problem *problem
}

// failed is a problem that needs no explanation.
var failed = &problem{}

func (c *comparison) problemf(format string, args ...any) *problem {
	if !c.spend(2 * faultSteps) {
		return failed
	}
	return &problem{format: format, args: slices.Clone(args)}
}

// problems collects the causes of a problem.
type problems []cause

func (list *problems) add(field string, p *problem) {
	if p != nil && len(*list) < maxCauses {
		*list = append(*list, cause{field, p})
	}
}

func (c *comparison) join(list problems) *problem {
	switch {
	case len(list) == 0:
		return nil
	case len(list) == 1 && list[0].field == "":
		return list[0].problem
	}
	c.spend(8 + 8*len(list))
	return &problem{causes: list}
}

// reasons lists each problem once, at the shortest path that leads to it.
func (p *problem) reasons() []string {
	type place struct {
		problem *problem
		at      *explain.Path
	}
	var reasons explain.Reasons
	seen := map[*problem]bool{}
	for queue := []place{{problem: p}}; len(queue) > 0 && len(reasons) < maxCauses; queue = queue[1:] {
		next := queue[0]
		if next.problem.format != "" {
			reasons.Add(next.at, next.problem.format, next.problem.args...)
		}
		for _, c := range next.problem.causes {
			if seen[c.problem] {
				continue
			}
			seen[c.problem] = true
			at := next.at
			if c.field != "" {
				at = at.Child(c.field)
			}
			queue = append(queue, place{c.problem, at})
		}
	}
	return reasons
}
