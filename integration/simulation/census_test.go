//go:build linux

package simulation

import (
	"maps"
	"reflect"
	"strings"
	"sync"
	"unsafe"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// census counts what is reachable from some values: the elements of maps and slices, by the field that holds them, and
// the targets of pointers, by their type. Unlike the size of the heap, it is exact and names a leak. It cannot see
// into closures, channels or stacks. Nothing may modify the values meanwhile.
type census struct {
	counts  map[string]int
	seen    map[reference]bool
	bounded []reflect.Value // the values of boundedFields, which are visited last
}

type reference struct {
	to unsafe.Pointer
	of reflect.Type
}

func takeCensus(root any) map[string]int {
	c := census{counts: map[string]int{}, seen: map[reference]bool{}}
	c.visit(reflect.ValueOf(root), "root")
	counts := maps.Clone(c.counts)
	for len(c.bounded) > 0 {
		v := c.bounded[0]
		c.bounded = c.bounded[1:]
		c.visit(v, "bounded")
	}
	for _, name := range largeTypes {
		counts[name] = c.counts[name]
	}
	return counts
}

// isNew reports whether a pointer, map or slice refers to something that was not visited yet.
func (c *census) isNew(v reflect.Value) bool {
	r := reference{v.UnsafePointer(), v.Type()}
	seen := c.seen[r]
	c.seen[r] = true
	return !seen && r.to != nil
}

func (c *census) visit(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Interface:
		c.visit(v.Elem(), field)
	case reflect.Struct:
		c.visitStruct(v, field)
	case reflect.Array:
		c.visitElements(v, field)
	case reflect.Pointer:
		if c.isNew(v) {
			c.counts[v.Type().String()]++
			c.visit(v.Elem(), field)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() != reflect.Uint8 && c.isNew(v) {
			c.counts[field] += v.Len()
			c.visitElements(v, field)
		}
	case reflect.Map:
		if c.isNew(v) {
			c.counts[field] += v.Len()
			for key, value := range v.Seq2() {
				c.visit(key, field)
				c.visit(value, field)
			}
		}
	}
}

func (c *census) visitElements(v reflect.Value, field string) {
	if v.Type().Elem().Kind() < reflect.Array { // numbers
		return
	}
	for i := range v.Len() {
		c.visit(v.Index(i), field)
	}
}

func (c *census) visitStruct(v reflect.Value, field string) {
	t := v.Type()
	switch {
	case t == reflect.TypeFor[sync.Map]():
		for key, value := range (*sync.Map)(v.Addr().UnsafePointer()).Range {
			c.counts[field]++
			c.visit(reflect.ValueOf(key), field)
			c.visit(reflect.ValueOf(value), field)
		}
	case t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer["):
		target := t.Field(0).Type.Elem().Elem() // The first field has the type [0]*T.
		c.visit(reflect.NewAt(target, v.FieldByName("v").UnsafePointer()), field)
	case t.PkgPath() == "go.etcd.io/bbolt": // It points into mapped files.
	default:
		for i := range t.NumField() {
			// Many services keep the last image that they have seen. The current one is behind an atomic pointer.
			name, oldImage := t.String()+"."+t.Field(i).Name, t.Field(i).Type == reflect.TypeFor[*meta.Image]()
			if boundedFields[name] == "" && !oldImage {
				c.visit(v.Field(i), name)
			} else {
				c.bounded = append(c.bounded, v.Field(i))
			}
		}
	}
}
