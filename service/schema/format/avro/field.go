package avro

import (
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

func (s *schema) Field(_, name string) (f format.Field) {
	types := branchesOf(s.root)
	for _, n := range types {
		if i, ok := n.positions[name]; ok && n.kind == kindRecord {
			types = branchesOf(n.fields[i].typ)
			break
		}
	}
	for _, n := range types {
		// A spreadsheet counts days from 1900, so a number must not pass for a date.
		f.Text = f.Text || accepts(n) == jsontree.String || (n.logical != nil && n.logical.kind == logicalDate)
		f.Nullable = f.Nullable || n.kind == kindNull
	}
	return f
}

func (s *schema) FieldNames(string) (names []string) {
	for _, n := range branchesOf(s.root) {
		for _, f := range n.fields {
			names = append(names, f.name)
		}
	}
	return names
}
