// Package editdist computes edit distances, for "did you mean" suggestions.
package editdist

// Distance returns the number of typing errors between two words. Inserting, deleting or replacing a byte counts as
// one, and so does swapping two adjacent bytes.
func Distance(a, b string) int {
	// The rows hold the distances from a[:i-2], a[:i-1] and a[:i] to each prefix of b.
	older := make([]int, len(b)+1)
	previous := make([]int, len(b)+1)
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := 1; i <= len(a); i++ {
		older, previous, row = previous, row, older
		row[0] = i
		for j := 1; j <= len(b); j++ {
			replaced := previous[j-1]
			if a[i-1] != b[j-1] {
				replaced++
			}
			row[j] = min(replaced, previous[j]+1, row[j-1]+1)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], older[j-2]+1)
			}
		}
	}
	return row[len(b)]
}
