package persistent

import "github.com/tidwall/btree"

// This file holds all uses of package btree. Go compiles every method of a generic type again in each package that can
// reach the type, through a field or through an inlined function. A B-tree in a field of the metadata image would cost
// several CPU seconds in over a hundred packages. The types below are therefore not generic, keep their B-tree in a
// field of type any, and are never inlined. They are not interfaces, because the keys and callbacks that are passed to
// an interface's methods escape to the heap.

// degree limits a node of a tree to 31 entries. A change copies one node on each level.
const degree = 16

// tree is one version of a B-tree.
type tree struct {
	btree any // nil until the first write
	// owned is false while btree belongs to the version that this one was forked from.
	owned bool
}

func (t *tree) fork() tree { return tree{btree: t.btree} }

func (t *tree) len() int {
	if b, ok := t.btree.(interface{ Len() int }); ok {
		return b.Len()
	}
	return 0
}

// writable returns the B-tree of t, which it first creates or copies if necessary.
func writable[B any](t *tree, create func() *B, clone func(B) *B) *B {
	switch {
	case t.btree == nil:
		t.btree = create()
	case !t.owned:
		// The method Copy writes to its receiver, which other goroutines may be reading. It is called on a value.
		t.btree = clone(*t.btree.(*B))
	}
	t.owned = true
	return t.btree.(*B)
}

func writableMap[K string | uint64](t *tree) *btree.Map[K, any] {
	return writable(t,
		func() *btree.Map[K, any] { return btree.NewMap[K, any](degree) },
		func(b btree.Map[K, any]) *btree.Map[K, any] { return b.Copy() })
}

// stringTree maps strings to values.
type stringTree struct{ tree }

//go:noinline
func (t *stringTree) get(key string) (value any) {
	if b, ok := t.btree.(*btree.Map[string, any]); ok {
		value, _ = b.Get(key)
	}
	return value
}

//go:noinline
func (t *stringTree) set(key string, value any) { writableMap[string](&t.tree).Set(key, value) }

//go:noinline
func (t *stringTree) delete(key string) { writableMap[string](&t.tree).Delete(key) }

//go:noinline
func (t *stringTree) ascend(first string, yield func(string, any) bool) {
	if b, ok := t.btree.(*btree.Map[string, any]); ok {
		b.Ascend(first, yield)
	}
}

// hashTree maps hashes to values.
type hashTree struct{ tree }

//go:noinline
func (t *hashTree) get(hash uint64) (value any) {
	if b, ok := t.btree.(*btree.Map[uint64, any]); ok {
		value, _ = b.Get(hash)
	}
	return value
}

//go:noinline
func (t *hashTree) set(hash uint64, value any) { writableMap[uint64](&t.tree).Set(hash, value) }

//go:noinline
func (t *hashTree) delete(hash uint64) { writableMap[uint64](&t.tree).Delete(hash) }

//go:noinline
func (t *hashTree) scan(yield func(uint64, any) bool) {
	if b, ok := t.btree.(*btree.Map[uint64, any]); ok {
		b.Scan(yield)
	}
}

// setTree holds elements in the order of a function, which must be the same in all calls.
type setTree struct{ tree }

func writableSet(t *tree, before func(a, b any) bool) *btree.BTreeG[any] {
	return writable(t,
		func() *btree.BTreeG[any] {
			return btree.NewBTreeGOptions(before, btree.Options{Degree: degree, NoLocks: true})
		},
		func(b btree.BTreeG[any]) *btree.BTreeG[any] { return b.Copy() })
}

//go:noinline
func (t *setTree) get(v any) (stored any) {
	if b, ok := t.btree.(*btree.BTreeG[any]); ok {
		stored, _ = b.Get(v)
	}
	return stored
}

//go:noinline
func (t *setTree) add(v any, before func(a, b any) bool) { writableSet(&t.tree, before).Set(v) }

//go:noinline
func (t *setTree) delete(v any, before func(a, b any) bool) { writableSet(&t.tree, before).Delete(v) }

//go:noinline
func (t *setTree) scan(yield func(any) bool) {
	if b, ok := t.btree.(*btree.BTreeG[any]); ok {
		b.Scan(yield)
	}
}

//go:noinline
func (t *setTree) ascend(first any, yield func(any) bool) {
	if b, ok := t.btree.(*btree.BTreeG[any]); ok {
		b.Ascend(first, yield)
	}
}
