package remote

import (
	"context"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

const (
	// objectsPerPage is how many names S3 returns for one request.
	objectsPerPage = 1000
	parallelLists  = 16
)

// Sizes returns the size of each of the named objects that exists. It lists their directories, which takes far fewer
// requests than looking for each object.
func Sizes(ctx context.Context, store Store, names map[string]bool) (map[string]int64, error) {
	found := map[string]int64{}
	var mu sync.Mutex
	lists, ctx := errgroup.WithContext(ctx)
	lists.SetLimit(parallelLists)
	for _, prefix := range prefixesToList(names) {
		lists.Go(func() error {
			return store.List(ctx, prefix, func(o Object) error {
				if names[o.Name] {
					mu.Lock()
					defer mu.Unlock()
					found[o.Name] = o.Size
				}
				return nil
			})
		})
	}
	return found, lists.Wait()
}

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
			if strings.HasPrefix(prefix, TopicsPrefix(ClusterOf(prefix))) {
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
