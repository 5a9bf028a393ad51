package console

import (
	"cmp"
	"slices"
)

// sorting lists the columns by which a list can be sorted. The first one is the default.
type sorting[T any] []sortColumn[T]

type sortColumn[T any] struct {
	name       string
	descending bool // the default direction, which a request can reverse
	compare    func(a, b T) int
}

// ascending returns a column that sorts the smallest value first by default, which suits names.
func ascending[T any, K cmp.Ordered](name string, key func(T) K) sortColumn[T] {
	return sortColumn[T]{name, false, func(a, b T) int { return cmp.Compare(key(a), key(b)) }}
}

// descending returns a column that sorts the largest value first by default, which suits counts and rates.
func descending[T any, K cmp.Ordered](name string, key func(T) K) sortColumn[T] {
	return sortColumn[T]{name, true, func(a, b T) int { return cmp.Compare(key(b), key(a)) }}
}

// params returns the given parameters of a view, followed by the parameters sort and reverse.
func (s sorting[T]) params(others ...field) []field {
	by := field{name: "sort"}
	for _, c := range s {
		by.choices = append(by.choices, c.name)
		if c.descending {
			by.descending = append(by.descending, c.name)
		}
	}
	return append(others, by, field{name: "reverse", help: "true: in the opposite order."})
}

// apply sorts rows as the request asks. Rows that are equal in that column keep their order.
func (s sorting[T]) apply(v *visit, rows []T) {
	column := s[max(0, slices.IndexFunc(s, func(c sortColumn[T]) bool { return c.name == v.query.Get("sort") }))]
	compare := column.compare
	if v.reversed() {
		compare = func(a, b T) int { return column.compare(b, a) }
	}
	slices.SortStableFunc(rows, compare)
}

func (v *visit) reversed() bool { return v.query.Get("reverse") == "true" }

// sortHeader is the header of a column that sorts its table.
type sortHeader struct {
	Label, Link string
	Order       string // the value of aria-sort; empty unless the table is sorted by this column
	Numeric     bool
}

// Sort returns the header of a column for the template "sort". The header's link sorts the table by that column, or
// reverses the order if the table is already sorted by that column.
func (p *page) Sort(column, label string) sortHeader {
	h := sortHeader{Label: label, Link: p.With("sort", column, "reverse", "", "page", "")}
	if cmp.Or(p.Get("sort"), p.sort.choices[0]) != column {
		return h
	}
	h.Order = "ascending"
	if slices.Contains(p.sort.descending, column) != p.v.reversed() {
		h.Order = "descending"
	}
	if !p.v.reversed() {
		h.Link = p.With("sort", column, "reverse", "true", "page", "")
	}
	return h
}

// SortNumber is Sort for a column of numbers, which is aligned to the right.
func (p *page) SortNumber(column, label string) sortHeader {
	h := p.Sort(column, label)
	h.Numeric = true
	return h
}
