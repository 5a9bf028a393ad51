package router

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/persistent"
)

// list holds the bindings that a message follows together, such as those with one routing key. A short list is a slice,
// which a change copies. A long list is a tree.
type list struct {
	few  []binding
	many *longList // if set, few is empty
}

type longList struct {
	version version
	set     persistent.Set[*binding]
}

// version numbers the successive compiled forms of an exchange. While a form is being built, it may write to the parts
// that carry its own version. All other parts are shared with earlier forms, and are copied first.
type version uint64

const maxFew = 16

func (l list) empty() bool { return len(l.few) == 0 && l.many == nil }

func (l list) len() int {
	if l.many != nil {
		return l.many.set.Len()
	}
	return len(l.few)
}

// with returns the list with one more binding.
func (l list) with(v version, b binding) list {
	if l.many == nil && len(l.few) < maxFew {
		return list{few: append(slices.Clip(l.few), b)}
	}
	many := l.writable(v)
	many.set.Add(new(b))
	return list{many: many}
}

// without returns the list without a binding.
func (l list) without(v version, of *meta.Binding) list {
	if l.many == nil {
		return list{few: slices.DeleteFunc(slices.Clone(l.few), func(b binding) bool { return b.of == of })}
	}
	many := l.writable(v)
	many.set.Delete(&binding{of: of})
	if many.set.Len() == 0 {
		return list{}
	}
	return list{many: many}
}

// writable returns the bindings as a tree that the given version may change.
func (l list) writable(v version) *longList {
	switch {
	case l.many == nil:
		many := &longList{version: v}
		for i := range l.few {
			many.set.Add(&l.few[i])
		}
		return many
	case l.many.version != v:
		return &longList{v, l.many.set.Fork()}
	}
	return l.many
}

// listID identifies a list that is not empty.
type listID struct {
	few  *binding
	many *longList
}

func (l list) id() listID {
	if l.many != nil {
		return listID{many: l.many}
	}
	return listID{few: &l.few[0]}
}
