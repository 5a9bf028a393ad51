package persistent

import (
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// Every version keeps its contents, whatever is written to the versions that are forked from it. The hash function of
// the test is weak, so that keys collide.
func TestVersionsAreIndependent(t *testing.T) {
	type version struct {
		sorted Sorted[int]
		hashed Map[string, int]
		model  map[string]int
	}
	hash := func(key string) uint64 { return uint64(crc32.ChecksumIEEE([]byte(key)) % 1000) }
	random := rand.New(rand.NewPCG(1, 2))
	versions := []*version{{model: map[string]int{}}}
	for step := range 300 {
		from := versions[max(0, len(versions)-1-random.IntN(3))]
		v := &version{from.sorted.Fork(), from.hashed.Fork(), maps.Clone(from.model)}
		for range 100 {
			key := strconv.Itoa(random.IntN(3000))
			if deletes := step/100 == 1; (random.IntN(10) == 0) != deletes {
				v.sorted.Delete(key)
				v.hashed.remove(hash(key), key)
				delete(v.model, key)
				continue
			}
			value := random.Int()
			v.sorted.Set(key, value)
			v.hashed.set(hash(key), key, value)
			v.model[key] = value
		}
		versions = append(versions, v)
	}
	for n, v := range versions {
		if !maps.Equal(maps.Collect(v.sorted.All()), v.model) || !maps.Equal(maps.Collect(v.hashed.All()), v.model) {
			t.Fatalf("version %d differs from its model", n)
		}
		if v.sorted.Len() != len(v.model) || v.hashed.Len() != len(v.model) {
			t.Fatalf("version %d has %d and %d entries, want %d", n, v.sorted.Len(), v.hashed.Len(), len(v.model))
		}
		key := strconv.Itoa(random.IntN(3000))
		if v.sorted.Get(key) != v.model[key] || v.hashed.get(hash(key), key) != v.model[key] {
			t.Fatalf("version %d has a wrong value for key %s", n, key)
		}
		var want []int
		for _, k := range slices.Sorted(maps.Keys(v.model)) {
			if k >= key {
				want = append(want, v.model[k])
			}
		}
		if !slices.Equal(slices.Collect(v.sorted.From(key)), want) {
			t.Fatalf("version %d has wrong values from key %s", n, key)
		}
	}
}

func TestAVersionMayBeForkedConcurrently(t *testing.T) {
	var m Map[int, int]
	for key := range 1000 {
		m.Set(key, 1)
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			fork := m.Fork()
			for key := range 1000 {
				fork.Delete(key)
				if m.Get(key) != 1 || fork.Get(key) != 0 {
					t.Errorf("key %d is %d, and %d in the fork", key, m.Get(key), fork.Get(key))
				}
			}
		})
	}
	wg.Wait()
}

func TestJournal(t *testing.T) {
	const keep = 100
	versions := []Journal[int]{{}}
	for key := range 3 * keep {
		versions = append(versions, versions[key].With(key, keep))
	}
	for _, at := range []int{keep + 1, 2 * keep, 2*keep + 1, 3 * keep} {
		for _, back := range []int{0, 1, 2, keep} {
			keys, ok := versions[at].Since(versions[at-back])
			if !ok || len(keys) != back || (back > 0 && (keys[0] != at-1 || keys[back-1] != at-back)) {
				t.Errorf("%d versions before %d: %d keys, %v", back, at, len(keys), ok)
			}
		}
	}
	keys, _ := versions[5].With(1, keep).With(2, keep).With(1, keep).Since(versions[5])
	if !slices.Equal(keys, []int{1, 2}) {
		t.Errorf("a key that was written twice: %v", keys)
	}
	last := versions[len(versions)-1]
	for name, old := range map[string]Journal[int]{
		"empty": {}, "too old": versions[1], "later": last.With(0, keep),
		"a sibling": versions[len(versions)-2].With(0, keep),
	} {
		if _, ok := last.Since(old); ok {
			t.Errorf("the journal claims to know the writes since a version that is %s", name)
		}
	}
}
