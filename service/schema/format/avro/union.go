package avro

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// maxSearchedBranches is the size up to which a union needs no map.
const maxSearchedBranches = 8

// union holds the branches of a union, and the rules by which the encoder selects one for a value without a tag. The
// decoder omits a tag only if these rules select the right branch.
type union struct {
	branches  []*node
	positions map[name]int // nil in small unions

	once  sync.Once // guards order
	order []int
}

func branchesOf(n *node) []*node {
	if n.kind == kindUnion {
		return n.union.branches
	}
	return []*node{n}
}

// find returns the position of a branch, or -1.
func (u *union) find(wanted name) int {
	if u.positions == nil {
		return slices.IndexFunc(u.branches, func(n *node) bool { return n.name == wanted })
	}
	if i, ok := u.positions[wanted]; ok {
		return i
	}
	return -1
}

func (u *union) has(k kind) bool { return u.find(name{short: kindNames[k]}) >= 0 }

// preferred lists the positions of the branches, beginning with the types that accept the fewest values.
func (u *union) preferred() []int {
	u.once.Do(func() {
		u.order = make([]int, len(u.branches))
		for i := range u.order {
			u.order[i] = i
		}
		slices.SortStableFunc(u.order, func(a, b int) int { return rank(u.branches[a]) - rank(u.branches[b]) })
	})
	return u.order
}

func rank(n *node) int {
	switch {
	case n.logical != nil && n.logical.kind == logicalDecimal:
		return 3 // after string, because a decimal also accepts a number in quotes
	case n.logical != nil:
		return 1
	}
	return [...]int{
		kindString: 2, kindFloat: 4, kindDouble: 5, kindFixed: 6, kindBytes: 7, kindRecord: 8, kindMap: 9,
	}[n.kind]
}

// accepts returns the JSON types that can be values of n, which is not a union.
func accepts(n *node) jsontree.Kind {
	if n.logical != nil && n.logical.kind != logicalUUID {
		return jsontree.Number | jsontree.String
	}
	switch n.kind {
	case kindNull:
		return jsontree.Null
	case kindBoolean:
		return jsontree.Bool
	case kindInt, kindLong:
		return jsontree.Number
	case kindFloat, kindDouble:
		return jsontree.Number | jsontree.String
	case kindArray:
		return jsontree.Array
	case kindMap, kindRecord:
		return jsontree.Object
	}
	return jsontree.String
}

// union reads a number such as 2.0 as an integer only if no branch accepts the value otherwise.
func (e *encoder) union(n *node, v jsontree.Value, depth int) *explain.Fault {
	if e.strict {
		return e.branch(n, v, depth)
	}
	start := len(e.out)
	e.strict, e.refusedWhole = true, false
	fault := e.branch(n, v, depth)
	e.strict = false
	if fault == nil || !e.refusedWhole || e.exhausted() {
		return fault
	}
	e.out = e.out[:start]
	return e.branch(n, v, depth)
}

// branch tries the branch that a tag names, then the records with exactly the given fields, then the other branches.
func (e *encoder) branch(n *node, v jsontree.Value, depth int) *explain.Fault {
	u, start := n.union, len(e.out)
	var best *explain.Fault
	attempts := 0
	// try reports whether the search is over.
	try := func(i int, v jsontree.Value) bool {
		e.out = binary.AppendVarint(e.out[:start], int64(i))
		fault := e.value(u.branches[i], v, depth)
		if fault == nil {
			best = nil
			return true
		}
		if e.exhausted() {
			best = tooComplex() // another branch might have matched
			return true
		}
		attempts++
		e.steps += faultSteps
		if fault.Deeper(best) {
			best = fault
		}
		return false
	}
	members := v.Len()
	e.steps += members
	if members == 1 && !e.inDefault {
		for tag, content := range v.Members {
			e.steps += len(tag) / bytesPerStep
			if i := u.find(qualify(tag, "")); i >= 0 && try(i, content) {
				return best
			}
		}
	}
	for _, exact := range []bool{true, false} {
		if exact && (v.Kind() != jsontree.Object || e.inDefault) {
			continue
		}
		for position, i := range u.preferred() {
			e.steps++
			if e.inDefault {
				i = position // a default belongs to the first branch that accepts it
			}
			branch := u.branches[i]
			if accepts(branch)&v.Kind() == 0 {
				continue
			}
			if !e.inDefault {
				if exact != (branch.kind == kindRecord && len(branch.fields) == members) {
					continue
				}
				if branch.kind == kindFloat && u.has(kindDouble) && !e.fitsFloat(v) {
					continue
				}
			}
			if try(i, v) {
				return best
			}
		}
	}
	if attempts == 0 || (attempts > 1 && v.Kind() != jsontree.Object) {
		return mismatch(n, v)
	}
	return best
}

func (d *decoder) union(n *node, depth int) *explain.Fault {
	u := n.union
	i, fault := d.index(n, len(u.branches))
	if fault != nil {
		return fault
	}
	branch := u.branches[i]
	if accepts(branch) == jsontree.Object {
		if !d.ambiguousObject(u, i) {
			return d.value(branch, depth)
		}
	} else {
		in, start := d.in, len(d.out)
		if fault := d.value(branch, depth); fault != nil {
			return fault
		}
		isFloat := branch.kind == kindFloat || branch.kind == kindDouble
		if isFloat && (u.has(kindInt) || u.has(kindLong)) && !bytes.ContainsAny(d.out[start:], `.e"`) {
			d.out = append(d.out, ".0"...)
		}
		if !d.ambiguousScalar(n, i, d.out[start:]) {
			return nil
		}
		d.in, d.out = in, d.out[:start]
	}
	if depth >= format.MaxDepth {
		return tooDeep()
	}
	d.out = append(d.out, '{')
	d.key(branch.name.String())
	fault = d.value(branch, depth+1)
	d.out = append(d.out, '}')
	return fault
}

// ambiguousScalar reports whether the encoder might select another branch than i for the text.
func (d *decoder) ambiguousScalar(n *node, i int, text []byte) bool {
	for _, j := range n.union.preferred() {
		if j == i {
			return false
		}
		d.steps++
		if accepts(n.union.branches[j])&jsontree.KindOf(text[0]) != 0 {
			break
		}
	}
	// A tag is always correct, so a large value gets tags instead of an expensive test.
	d.trial.steps += 2*faultSteps + 4*len(text)
	if d.trial.exhausted() {
		return true
	}
	d.trial.out = d.trial.out[:0]
	v, err := jsontree.ParseValue(text)
	if err != nil || d.trial.value(n, v, 0) != nil {
		return true
	}
	selected, _ := binary.Varint(d.trial.out)
	return selected != int64(i)
}

// ambiguousObject reports whether the next value, a record or map, might look like a tag or like another branch.
func (d *decoder) ambiguousObject(u *union, i int) bool {
	d.steps += len(u.branches)
	n := u.branches[i]
	if n.kind == kindMap {
		if slices.ContainsFunc(u.branches, func(b *node) bool { return b.kind == kindRecord }) {
			return true
		}
		ahead := decoder{in: d.in}
		if count, fault := ahead.block(); fault != nil || count != 1 {
			return false
		}
		key, fault := ahead.bytes()
		return fault == nil && u.find(qualify(string(key), "")) >= 0
	}
	if len(n.fields) == 1 && u.find(qualify(n.fields[0].name, "")) >= 0 {
		return true
	}
	differs := func(f field) bool {
		d.steps += 1 + len(f.name)/bytesPerStep
		_, ok := n.positions[f.name]
		return !ok
	}
	return slices.ContainsFunc(u.branches[:i], func(b *node) bool {
		return b.kind == kindRecord && len(b.fields) == len(n.fields) && !slices.ContainsFunc(b.fields, differs)
	})
}
