package backup

import (
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/remote"
)

// objectsPerPage is how many names S3 returns for one request.
const objectsPerPage = 1000

// prefixesToList returns prefixes that cover the named objects. The pages of one prefix are read in sequence, so it
// lists tiered objects by partition, by topic or by cluster, whichever takes the fewest round trips.
func prefixesToList(names map[string]bool) (best []string) {
	counts := map[string]int{}
	for name := range names {
		counts[path.Dir(name)+"/"]++
	}
	fewest := math.MaxInt
	for range 3 {
		parents := map[string]int{}
		var pages, longest int
		for prefix, n := range counts {
			pages, longest = pages+1+n/objectsPerPage, max(longest, 1+n/objectsPerPage)
			if strings.HasPrefix(prefix, remote.TopicsPrefix(remote.ClusterOf(prefix))) {
				prefix = path.Dir(path.Dir(prefix)) + "/"
			}
			parents[prefix] += n
		}
		// A shorter prefix also lists objects that are not needed, so it must be much faster.
		if trips := max(longest, pages/parallelLists); trips < fewest/2 {
			best, fewest = slices.Collect(maps.Keys(counts)), trips
		}
		counts = parents
	}
	return best
}
