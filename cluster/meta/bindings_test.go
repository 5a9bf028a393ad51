package meta

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// A set of bindings is a sorted slice without repetitions, whatever was added and removed.
func TestBindings(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var set Bindings
	var model []*Binding
	var older Bindings // some steps ago
	for step := range 20_000 {
		if step%50 == 0 {
			checkChanges(t, older, set)
			older = set
		}
		b := &Binding{Topic: TopicID{byte(random.IntN(8))}, Key: string(rune('a' + random.IntN(2000)))}
		at, found := slices.BinarySearchFunc(model, b, compareBindings)
		before, count := set, set.Len()
		switch random.IntN(1000) {
		case 0: // all of one target
			to := b.target("/")
			remove := func(b *Binding) bool { return b.target("/") == to }
			var gone []*Binding
			set, gone = set.without(to.first(), remove)
			if want := len(model) - len(gone); want != len(slices.DeleteFunc(slices.Clone(model), remove)) {
				t.Fatalf("%d of %d remain", want, len(model))
			}
			model = slices.DeleteFunc(model, remove)
		case 1, 2, 3, 4, 5, 6, 7, 8, 9, 10:
			set, _ = set.without(b, func(o *Binding) bool { return *o == *b })
			if found {
				model = slices.Delete(model, at, at+1)
			}
		default:
			set = set.with(b)
			if !found {
				model = slices.Insert(model, at, b)
			}
		}
		if set.Len() != len(model) || before.Len() != count {
			t.Fatalf("%d bindings, want %d", set.Len(), len(model))
		}
	}
	if !slices.EqualFunc(slices.Collect(set.All()), model, func(a, b *Binding) bool { return *a == *b }) || len(model) < 2*maxPart {
		t.Fatalf("the set differs from the model of %d", len(model))
	}
}

func checkChanges(t *testing.T, old, now Bindings) {
	t.Helper()
	added, removed, ok := now.Changes(old, 1_000_000)
	for _, b := range added {
		if old.Has(b) || !now.Has(b) {
			t.Fatalf("%+v was not added", b)
		}
	}
	for _, b := range removed {
		if !old.Has(b) || now.Has(b) {
			t.Fatalf("%+v was not removed", b)
		}
	}
	if !ok || old.Len()+len(added)-len(removed) != now.Len() {
		t.Fatalf("%d bindings, and %d added, and %d removed, are %d", old.Len(), len(added), len(removed), now.Len())
	}
	if n := len(added) + len(removed); n > 0 {
		if _, _, ok := now.Changes(old, n-1); ok {
			t.Fatal("more changes than the limit")
		}
	}
}
