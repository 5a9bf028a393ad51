package avro

import (
	"slices"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
)

// maxCompareSteps limits a comparison. Aliases and namespaces can make each type match many others.
const maxCompareSteps = 5_000_000

// comparison applies Avro's rules of schema resolution. Pairs of named types wait in a queue and are compared once,
// so neither cycles nor long chains deepen the recursion.
type comparison struct {
	queue   []pair
	seen    map[[2]*node]bool
	steps   int
	reasons explain.Reasons
}

type pair struct {
	reader, writer *node
	at             *explain.Path
}

func (s *schema) CanRead(writer format.Schema, _ format.Policy) []string {
	w, ok := writer.(*schema)
	if !ok {
		return []string{"The reader is an Avro schema, but the writer is not."}
	}
	c := comparison{seen: map[[2]*node]bool{}}
	c.compare(s.root, w.root, nil)
	for i := 0; i < len(c.queue) && c.spend(1); i++ {
		if p := c.queue[i]; p.reader.kind == kindRecord {
			c.record(p.reader, p.writer, p.at)
		} else {
			c.enum(p.reader, p.writer, p.at)
		}
	}
	if !c.spend(0) {
		return append(c.reasons, "The reader and the writer are too complex to compare.")
	}
	return c.reasons
}

// spend counts work, and reports whether the comparison may continue.
func (c *comparison) spend(steps int) bool {
	c.steps += steps
	return c.steps <= maxCompareSteps
}

func (c *comparison) compare(reader, writer *node, at *explain.Path) {
	for _, w := range branchesOf(writer) {
		if !c.spend(3) {
			return
		}
		r := c.resolve(reader, w)
		switch {
		case r == nil && reader.kind == w.kind:
			c.reasons.Add(at, "the reader's %v has neither the name of the writer's %v nor an alias for it", reader, w)
		case r == nil:
			c.reasons.Add(at, "the reader's %v cannot read the writer's %v", reader, w)
		case r.element != nil:
			c.compare(r.element, w.element, at.Child("[]"))
		case r.size != w.size:
			c.reasons.Add(at, "the reader's %v has %d bytes, but the writer's has %d", r, r.size, w.size)
		case isDecimal(r) && isDecimal(w) && !r.logical.holds(w.logical):
			// Java accepts any change, and then reads 1.00 as 0.100.
			c.reasons.Add(at, "the reader's decimal has precision %d and scale %d, but the writer's has %d and %d",
				r.logical.precision, r.logical.scale, w.logical.precision, w.logical.scale)
		case (r.kind == kindRecord || r.kind == kindEnum) && !c.seen[[2]*node{r, w}]:
			c.spend(20)
			c.seen[[2]*node{r, w}] = true
			c.queue = append(c.queue, pair{r, w, at})
		}
	}
}

func isDecimal(n *node) bool { return n.logical != nil && n.logical.kind == logicalDecimal }

// holds reports whether every value of the decimal w is the same value of the decimal l.
func (l *logical) holds(w *logical) bool { return l.scale == w.scale && l.precision >= w.precision }

// resolve returns the reader, or the branch of it, that receives the values of w. It returns nil if there is none.
func (c *comparison) resolve(reader, w *node) *node {
	if u := reader.union; u != nil {
		if i := u.find(w.name); i >= 0 && u.branches[i].kind == w.kind {
			return u.branches[i]
		}
	}
	var first *node
	for _, r := range branchesOf(reader) {
		c.spend(1 + len(r.aliases))
		if r.kind == w.kind && slices.Contains(r.aliases, w.name) {
			return r
		}
		if first == nil && ((r.kind == w.kind && r.name.short == w.name.short) || promotes(w.kind, r.kind)) {
			first = r
		}
	}
	return first
}

func promotes(from, to kind) bool {
	if from == kindBytes || from == kindString {
		return to == kindBytes || to == kindString
	}
	return kindInt <= from && from < to && to <= kindDouble
}

func (c *comparison) record(r, w *node, at *explain.Path) {
	for _, f := range r.fields {
		c.spend(3 + len(f.aliases))
		i, found := w.positions[f.name]
		for _, alias := range f.aliases {
			j, ok := w.positions[alias]
			if ok && found && i != j {
				c.reasons.Add(at.Child(f.name), "the reader's field matches both %q and %q of the writer",
					w.fields[i].name, alias)
				break
			}
			if ok {
				i, found = j, true
			}
		}
		if found {
			c.compare(f.typ, w.fields[i].typ, at.Child(f.name))
		} else if !f.defaultValue.Exists() {
			c.reasons.Add(at.Child(f.name), "the reader needs a default, because the writer lacks the field")
		}
	}
}

func (c *comparison) enum(r, w *node, at *explain.Path) {
	if r.hasDefault {
		return
	}
	c.spend(2 * len(w.symbols))
	for _, symbol := range w.symbols {
		if _, ok := r.positions[symbol]; !ok {
			c.reasons.Add(at, "the reader's %v lacks the writer's symbol %q, and has no default", r, symbol)
		}
	}
}
