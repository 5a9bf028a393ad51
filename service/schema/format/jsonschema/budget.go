package jsonschema

import (
	"hash/maphash"
	"slices"

	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// A step stands for up to about 100 ns of CPU time and eight allocated bytes.
const (
	maxSteps     = 8_000_000
	bytesPerStep = 8
	faultSteps   = 20
	// maxRecursion limits the subschemas that are in progress at once. References can nest them without end.
	maxRecursion = 4000
)

// budget counts the work of one operation. Once it is exhausted, intermediate results are meaningless, and the
// operation must fail.
type budget struct {
	steps    int64
	depth    int
	patterns map[string]*pattern // those that the operation has paid for
}

// spend counts work, and reports whether the operation may continue.
func (b *budget) spend(steps int) bool {
	b.steps += int64(steps)
	return b.steps <= maxSteps
}

// read pays for one pass over a text.
func (b *budget) read(text string) bool { return b.spend(1 + len(text)/bytesPerStep) }

// enter begins a level of recursion. The caller must call leave, whatever the result.
func (b *budget) enter() bool {
	b.depth++
	if b.depth > maxRecursion {
		b.spend(maxSteps)
	}
	return b.spend(1)
}

func (b *budget) leave() { b.depth-- }

func (b *budget) number(v jsontree.Value) jsontree.Decimal {
	b.read(v.Raw())
	return v.Decimal()
}

func (b *budget) multiple(v, divisor jsontree.Value) bool {
	return b.spend(16+len(v.Raw())+4*len(divisor.Raw())) && v.Decimal().MultipleOf(divisor.Decimal())
}

var seed = maphash.MakeSeed()

// hash identifies a value, whatever the order of its members and the spelling of its scalars. Values with the same
// hash count as equal: the seed is random, so two different values collide with a probability of 2^-64.
func (b *budget) hash(v jsontree.Value) uint64 {
	if !b.read(v.Raw()) {
		return 0
	}
	var sum uint64
	switch v.Kind() {
	case jsontree.Number:
		sum = maphash.Comparable(seed, v.Decimal())
	case jsontree.String:
		sum = maphash.String(seed, v.Str())
	case jsontree.Array:
		for _, item := range v.Items {
			sum = mix(sum, b.hash(item))
		}
	case jsontree.Object:
		for name, member := range v.Members {
			b.read(name)
			sum += mix(maphash.String(seed, name), b.hash(member))
		}
	default:
		sum = maphash.String(seed, v.Raw())
	}
	return mix(sum, uint64(v.Kind()))
}

func mix(a, b uint64) uint64 { return maphash.Comparable(seed, [2]uint64{a, b}) }

// hashes returns the sorted hashes of an array's items.
func (b *budget) hashes(array jsontree.Value) []uint64 {
	count := array.Len()
	if !b.spend(2 * count) {
		return nil
	}
	hashes := make([]uint64, count)
	for i, item := range array.Items {
		hashes[i] = b.hash(item)
	}
	slices.Sort(hashes)
	return hashes
}
