// Package boolean has the two operations on booleans that Go lacks.
package boolean

// Number returns 1 for true, and 0 for false.
func Number[N ~int | ~int64 | ~uint8](b bool) N {
	if b {
		return 1
	}
	return 0
}

// Compare is like cmp.Compare, with false before true.
func Compare(a, b bool) int { return Number[int](a) - Number[int](b) }
