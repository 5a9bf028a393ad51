package backup

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/balsa-broker/balsa/segment/remote"
)

// This file tells the sweep which backups are kept.

// Referenced calls keep with the name of every object of the backups that are kept, possibly more than once. It fails
// if it cannot read such a backup (safety rule T4). The first of the clusters is this one, and the others are those
// that it has taken over.
//
// A backup is kept for balsa.backup.retention.ms, and at least as long as the sweep spares its manifest. The newest
// backup, the newest complete backup and the newest complete backup without known damage are always kept. Those of
// another cluster are kept until this cluster has a complete, undamaged backup with a topic or a queue.
func (c *Claims) Referenced(ctx context.Context, clusters []string, keep func(name string)) error {
	expired, err := c.expiry(ctx)
	if err != nil {
		return err
	}
	if err := c.drafts.keep(ctx, keep); err != nil {
		return err
	}
	tables := newTableWalk(c.env.store, &c.keptTables)
	var replaced bool // this cluster has a backup that supersedes those of the others
	for i, cluster := range clusters {
		objects, err := c.env.catalog.listManifests(ctx, cluster)
		if err != nil {
			return err
		}
		// A directory that is not mounted has no manifests, and no marker either.
		if err := c.env.store.CheckMarker(ctx); err != nil {
			return err
		}
		kept, intact, err := c.chooseKept(ctx, objects, expired, replaced)
		if err != nil {
			return err
		}
		for _, m := range kept {
			keep(m.name())
			if err := tables.keep(ctx, m, keep); err != nil {
				if isLoss(err) && c.damage.known().of(m) == nil {
					c.damage.requestSurvey()
				}
				return c.stopSweep(m.name(), err)
			}
		}
		replaced = replaced || (i == 0 && intact)
	}
	return nil
}

// chooseKept returns the kept backups of one cluster, and whether one of them is complete, undamaged and not empty. The
// manifests are sorted with the newest first. If superseded is set, no expired backup is kept.
func (c *Claims) chooseKept(
	ctx context.Context, manifests []remote.Object, expired func(remote.Object) bool, superseded bool,
) (kept []*manifest, intact bool, _ error) {
	haveNewest, haveComplete := false, false
	for _, o := range manifests {
		if superseded && expired(o) {
			continue
		}
		m, err := c.env.catalog.readManifest(ctx, o)
		if err == nil {
			err = m.err
		}
		if err != nil {
			return nil, false, c.stopSweep(o.Name, err)
		}
		if m.VHost != "" { // it supersedes nothing, and simply expires
			if !expired(o) {
				kept = append(kept, m)
			}
			continue
		}
		restorable := c.damage.intact(m)
		if !haveNewest || !expired(o) || restorable || (m.complete() && !haveComplete) {
			kept = append(kept, m)
		}
		haveNewest = true
		haveComplete = haveComplete || m.complete()
		if restorable {
			superseded, intact = true, intact || !m.empty()
		}
	}
	return kept, intact, nil
}

// stopSweep returns the error for a kept backup that cannot be read, and brings a loss into the status.
func (c *Claims) stopSweep(manifest string, err error) error {
	if !isLoss(err) {
		return fmt.Errorf("backup %s: %w", path.Base(manifest), err)
	}
	c.jobs.newestStale.Store(true)
	return fmt.Errorf("%w; repair it, or give that backup up with `balsa backup delete %s`", err, path.Base(manifest))
}

// Spared calls keep with the objects of the backups that have expired but are still listed, as far as they can be read.
func (c *Claims) Spared(ctx context.Context, manifests []remote.Object, keep func(name string)) error {
	tables := newTableWalk(c.env.store, &c.sparedTables)
	slices.SortFunc(manifests, newestFirst)
	for m, err := range c.env.catalog.readManifests(ctx, manifests) {
		if err == nil {
			err = m.err
		}
		if err == nil {
			err = tables.keep(ctx, m, keep)
		}
		if err != nil && !isLoss(err) {
			return err
		}
	}
	return nil
}

// expiry returns a function that reports whether a manifest is old enough to be deleted.
func (c *Claims) expiry(ctx context.Context) (func(remote.Object) bool, error) {
	// The sweep has just renewed the marker, and measures ages from that time.
	renewed, err := c.env.store.LastSeen(ctx, c.env.node.ClusterID())
	if err != nil {
		return nil, err
	}
	retention := c.env.node.Config().BackupRetention()
	// The store's own clock may jump, so the brokers' clock must agree (safety rule 19).
	_, distrust := c.env.node.Clock()
	now := c.env.now()
	return func(o remote.Object) bool {
		made, _ := timeOf(path.Base(o.Name))
		return retention >= 0 && distrust == nil && now.Sub(made) >= retention &&
			!o.Modified.IsZero() && renewed.Sub(o.Modified) >= max(retention, remote.Grace)
	}, nil
}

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
