package backup

import (
	"context"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/segment/remote"
)

// tableDifferences has, for a pair of tables, the objects that the second names and the first does not. Tables are
// identified by their SHA-256. Consecutive backups share most objects, so this is far smaller than the tables.
type tableDifferences map[[2]string][]string

// tableWalk enumerates the objects of a series of backups for one sweep. It uses the differences that the previous
// sweep has found, and so decodes only the new tables and their neighbors.
type tableWalk struct {
	store         remote.Store
	cached, found tableDifferences

	previous *manifest
	names    map[string]bool // of the previous table; nil if it was not decoded
}

// newTableWalk uses the differences in cache, and replaces them with its own for the next sweep.
func newTableWalk(store remote.Store, cache *tableDifferences) *tableWalk {
	w := &tableWalk{store: store, cached: *cache, found: tableDifferences{}}
	*cache = w.found
	return w
}

// keep calls f with the objects of a backup, except its manifest. It may skip those of the walk's earlier backups.
func (w *tableWalk) keep(ctx context.Context, m *manifest, f func(name string)) error {
	f(m.Image.Object)
	f(m.Table.Object)
	names, err := w.next(ctx, m)
	for _, name := range names {
		f(name)
	}
	return err
}

// next returns the objects of a backup's table. It may leave out those that it has returned before.
func (w *tableWalk) next(ctx context.Context, m *manifest) ([]string, error) {
	if w.previous == nil {
		names, err := w.read(ctx, m)
		if err == nil {
			w.previous, w.names = m, names
		}
		return slices.Collect(maps.Keys(names)), err
	}
	pair := [2]string{w.previous.Table.SHA256, m.Table.SHA256}
	if pair[0] == pair[1] {
		return nil, nil
	}
	added, cached := w.cached[pair]
	var names map[string]bool
	if !cached {
		var err error
		if names, err = w.read(ctx, m); err != nil {
			return nil, err
		}
		if w.names == nil {
			w.names, _ = w.read(ctx, w.previous) // without it, the difference is only larger
		}
		for name := range names {
			if !w.names[name] {
				added = append(added, name)
			}
		}
	}
	w.found[pair], w.previous, w.names = added, m, names
	return added, nil
}

func (w *tableWalk) read(ctx context.Context, m *manifest) (map[string]bool, error) {
	t, err := m.readTable(ctx, w.store)
	return t.objects(true), err
}
