package clientconf

import (
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/edits"
)

// nearest returns the supported setting of which name is probably a misspelling, or "".
func nearest(name string) string {
	best, least := "", 1+len(name)/3
	for _, s := range slices.Sorted(maps.Keys(settings)) { // Sorting makes ties deterministic.
		if d := edits.Distance(name, s); d < least {
			best, least = s, d
		}
	}
	return best
}
