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
		if step%50 == 0 && step > 0 {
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
	if !slices.EqualFunc(slices.Collect(set.All()), model, func(a, b *Binding) bool { return *a == *b }) || len(model) < 1000 {
		t.Fatalf("the set differs from the model of %d", len(model))
	}
}

// checkChanges applies the changes since an older set to a model of that set. The set must know them unless there are
// many.
func checkChanges(t *testing.T, old, now Bindings) {
	t.Helper()
	model := map[*Binding]bool{}
	for b := range old.All() {
		model[b] = true
	}
	added, removed, ok := now.Changes(&old)
	if !ok {
		if old.Len() > 500 && now.Len() >= old.Len() {
			t.Fatalf("the changes from %d to %d bindings are not known", old.Len(), now.Len())
		}
		return
	}
	for _, b := range removed {
		if !model[b] {
			t.Fatalf("%+v was not removed", b)
		}
		delete(model, b)
	}
	for _, b := range added {
		if model[b] {
			t.Fatalf("%+v was not added", b)
		}
		model[b] = true
	}
	if len(model) != now.Len() ||
		slices.ContainsFunc(slices.Collect(now.All()), func(b *Binding) bool { return !model[b] }) {
		t.Fatalf("%d bindings, and %d added, and %d removed, are %d", old.Len(), len(added), len(removed), now.Len())
	}
}
