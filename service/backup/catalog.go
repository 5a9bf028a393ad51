package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/segment/remote"
)

// catalog finds and reads the backups in the store. It has no state, and changes nothing.
type catalog struct {
	node  *cluster.Node
	store *remote.Client
}

// newID returns the ID of a backup. Its last part begins with the milliseconds, so that IDs sort exactly by time.
func newID(at time.Time) string {
	const randomBits = 22
	return remote.BackupID(at, uint64(at.UnixMilli()%1000)<<randomBits|remote.Random()&(1<<randomBits-1))
}

// timeOf returns the time in a backup's ID, rounded down to a second.
func timeOf(id string) (time.Time, bool) {
	stamp, _, _ := strings.Cut(id, "-")
	at, err := time.Parse("20060102T150405Z", stamp)
	return at, err == nil
}

func newestFirst(a, b remote.Object) int { return cmp.Compare(path.Base(b.Name), path.Base(a.Name)) }

// listManifests returns the objects of some clusters' manifests, newest first. An empty ID means all clusters.
func (c *catalog) listManifests(ctx context.Context, clusters ...string) (found []remote.Object, err error) {
	if slices.Contains(clusters, "") {
		if clusters, err = c.store.Clusters(ctx); err != nil {
			return nil, err
		}
	}
	for _, cluster := range clusters {
		if remote.ValidName(cluster) != nil || strings.Contains(cluster, "/") {
			return nil, fmt.Errorf("%.100q is not a cluster ID", cluster)
		}
		err := c.store.List(ctx, remote.BackupsPrefix(cluster), func(o remote.Object) error {
			id := path.Base(o.Name)
			if _, ok := timeOf(id); ok && o.Name == remote.BackupsPrefix(cluster)+id {
				found = append(found, o)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	slices.SortFunc(found, newestFirst)
	return found, nil
}

// listWithFormer is listManifests, but this cluster's manifests are followed by those from before its recoveries.
func (c *catalog) listWithFormer(ctx context.Context, cluster string) ([]remote.Object, error) {
	found, err := c.listManifests(ctx, cluster)
	if err != nil || cluster != c.node.ClusterID() {
		return found, err
	}
	former, err := c.node.FormerIDs(ctx)
	if err != nil {
		return nil, err
	}
	earlier, err := c.listManifests(ctx, former...)
	return append(found, earlier...), err
}

// readManifest returns an error only if the store fails. A manifest that is damaged or too new has its field err set.
func (c *catalog) readManifest(ctx context.Context, o remote.Object) (*manifest, error) {
	named := &manifest{ID: path.Base(o.Name), Cluster: remote.ClusterOf(o.Name)}
	named.Time, _ = timeOf(named.ID)
	if o.Size == 0 || o.Size > maxManifestBytes {
		named.err = fmt.Errorf("%s: %w: it has %d bytes", o.Name, errDamaged, o.Size)
		return named, nil
	}
	b := make([]byte, o.Size)
	switch err := c.store.Get(ctx, o.Name, 0, b); {
	case isLoss(err):
		named.err = err
		return named, nil
	case err != nil:
		return nil, err
	}
	m, err := decodeManifest(b)
	if err == nil && m.name() != o.Name {
		err = fmt.Errorf("%w: it is the manifest %.200s", errDamaged, m.name())
	}
	if err != nil {
		named.err = fmt.Errorf("%s: %w", o.Name, err)
		return named, nil
	}
	return m, nil
}

// readManifests yields the manifests in order, and reads ahead. It ends after it has yielded an error.
func (c *catalog) readManifests(ctx context.Context, objects []remote.Object) iter.Seq2[*manifest, error] {
	return func(yield func(*manifest, error) bool) {
		for rest, ahead := objects, 1; len(rest) > 0; ahead = min(2*ahead, parallelLists) {
			manifests := make([]*manifest, min(ahead, len(rest)))
			var reads errgroup.Group
			for i, o := range rest[:len(manifests)] {
				reads.Go(func() (err error) {
					manifests[i], err = c.readManifest(ctx, o)
					return err
				})
			}
			if err := reads.Wait(); err != nil {
				yield(nil, err)
				return
			}
			for _, m := range manifests {
				if !yield(m, nil) {
					return
				}
			}
			rest = rest[len(manifests):]
		}
	}
}

// newestOwn returns this cluster's newest backup and its newest complete backup.
func (c *catalog) newestOwn(ctx context.Context) (last, complete *manifest, _ error) {
	objects, err := c.listManifests(ctx, c.node.ClusterID())
	if err != nil {
		return nil, nil, err
	}
	return c.newest(ctx, objects, (*manifest).complete)
}

// open returns a manifest by its ID, with an error if it is unreadable. An empty cluster ID means any cluster.
func (c *catalog) open(ctx context.Context, cluster, id string) (*manifest, error) {
	objects, err := c.listManifests(ctx, cluster)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(objects, func(o remote.Object) bool { return path.Base(o.Name) == id })
	if i < 0 {
		if r := c.node.Image().Restore; r.Running() && r.Cluster == cluster && r.Backup == id {
			return c.openClaimed(ctx, r)
		}
		return nil, fmt.Errorf(api.NoBackup+" %.100q: `balsa backup list` shows the backups", id)
	}
	m, err := c.readManifest(ctx, objects[i])
	if err != nil {
		return nil, err
	}
	return m, m.err
}

// newest returns the first of some manifests, and the first for which accept returns true. Each may be nil. It
// skips the backups of single virtual hosts.
func (c *catalog) newest(
	ctx context.Context, objects []remote.Object, accept func(*manifest) bool,
) (last, accepted *manifest, _ error) {
	for m, err := range c.readManifests(ctx, objects) {
		if err != nil {
			return nil, nil, err
		}
		if m.VHost != "" {
			continue
		}
		last = cmp.Or(last, m)
		if accept(m) {
			return last, m, nil
		}
	}
	return last, nil, nil
}

// openClaimed returns the copy of a manifest that has expired since its restore began.
func (c *catalog) openClaimed(ctx context.Context, r *meta.Restore) (*manifest, error) {
	b, err := c.store.ClaimedManifest(ctx, remote.BackupsPrefix(r.Cluster)+r.Backup)
	if err != nil {
		return nil, err
	}
	return decodeManifest(b)
}

// checkPresent returns an error if a manifest has disappeared. The absence of other objects then proves no damage.
func (c *catalog) checkPresent(ctx context.Context, manifest string) error {
	switch err := c.store.Get(ctx, manifest, 0, make([]byte, 1)); {
	case errors.Is(err, remote.ErrNotFound):
		return fmt.Errorf("%s has disappeared: the backup has expired, or the store is not mounted", manifest)
	case !errors.Is(err, remote.ErrTruncated):
		return err
	}
	return nil
}

// backupContents is a backup with its metadata and its table.
type backupContents struct {
	manifest *manifest
	image    *meta.Image
	table    table
}

func (c *catalog) readContents(ctx context.Context, m *manifest) (b backupContents, err error) {
	b.manifest = m
	if b.image, err = m.readImage(ctx, c.store); err == nil {
		b.table, err = m.readTable(ctx, c.store)
	}
	return b, err
}

func (c *catalog) openContents(ctx context.Context, r *meta.Restore) (backupContents, error) {
	m, err := c.open(ctx, r.Cluster, r.Backup)
	if err != nil {
		return backupContents{}, err
	}
	return c.readContents(ctx, m)
}
