package parser

import (
	"fmt"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// Reference makes a version of a subject available to a schema under a name.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// referenceBytes is the memory of a Reference without its strings.
const referenceBytes = 40

var (
	errTooLarge = fmt.Errorf("the schema and its references have more than %d MiB", format.MaxSourceBytes>>20)
	errTooMany  = fmt.Errorf("the schema has more than %d direct and indirect references", format.MaxImports)
)

// Resolve returns the transitive references of a schema, each after those that it needs. The function load returns a
// referenced schema and its own references, and its errors are returned unchanged.
//
// A name is loaded once. If it occurs with different versions, the reference that is closest to the schema applies.
func Resolve(refs []Reference, load func(Reference) (string, []Reference, error)) ([]format.Import, error) {
	type loaded struct {
		text string
		refs []Reference
	}
	byName, size := map[string]*loaded{}, 0
	for queue := [][]Reference{refs}; len(queue) > 0; queue = queue[1:] {
		for _, ref := range queue[0] {
			if byName[ref.Name] != nil {
				continue
			}
			if len(byName) == format.MaxImports {
				return nil, errTooMany
			}
			text, next, err := load(ref)
			if err != nil {
				return nil, err
			}
			size += len(text)
			for _, r := range next {
				size += len(r.Name) + len(r.Subject) + referenceBytes
			}
			if size > format.MaxSourceBytes {
				return nil, errTooLarge
			}
			byName[ref.Name] = &loaded{text, next}
			queue = append(queue, next)
		}
	}
	var imports []format.Import
	var add func([]Reference)
	add = func(refs []Reference) {
		for _, ref := range refs {
			if l := byName[ref.Name]; l != nil {
				delete(byName, ref.Name)
				add(l.refs)
				imports = append(imports, format.Import{Name: ref.Name, Text: l.text})
			}
		}
	}
	add(refs)
	return imports, nil
}
