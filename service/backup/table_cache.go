package backup

import (
	"context"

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
	w.previous, w.names = &manifest{}, map[string]bool{}
	*cache = w.found
	return w
}

// keep calls f with the objects of a backup, except its manifest. It may skip those of the walk's earlier backups.
func (w *tableWalk) keep(ctx context.Context, m *manifest, f func(name string)) error {
	f(m.Image.Object)
	f(m.Table.Object)
	pair := [2]string{w.previous.Table.SHA256, m.Table.SHA256}
	if pair[0] != "" && pair[0] == pair[1] {
		return nil
	}
	added, cached := w.cached[pair]
	var names map[string]bool
	if !cached {
		var err error
		if names, err = w.read(ctx, m); err != nil {
			return err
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
	if pair[0] != "" { // the first table has no predecessor, and is too large to keep
		w.found[pair] = added
	}
	w.previous, w.names = m, names
	for _, name := range added {
		f(name)
	}
	return nil
}

func (w *tableWalk) read(ctx context.Context, m *manifest) (map[string]bool, error) {
	t, err := m.readTable(ctx, w.store)
	return t.objects(true), err
}
