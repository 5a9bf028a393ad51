package backup

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/segment/remote"
)

// This file finds the backups in the store, and decides which of them are kept.

// maxBackupsListed limits the response of List.
const maxBackupsListed = 2000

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

// listManifests returns the objects of a cluster's manifests, newest first. An empty ID means all clusters.
func (s *Service) listManifests(ctx context.Context, cluster string) (found []remote.Object, err error) {
	clusters := []string{cluster}
	if cluster == "" {
		if clusters, err = s.store.Clusters(ctx); err != nil {
			return nil, err
		}
	} else if remote.ValidName(cluster) != nil || strings.Contains(cluster, "/") {
		return nil, fmt.Errorf("%.100q is not a cluster ID", cluster)
	}
	for _, cluster := range clusters {
		err := s.store.List(ctx, remote.BackupsPrefix(cluster), func(o remote.Object) error {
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
	slices.SortFunc(found, func(a, b remote.Object) int { return cmp.Compare(path.Base(b.Name), path.Base(a.Name)) })
	return found, nil
}

// listWithFormer is listManifests, but this cluster's manifests are followed by those from before its recoveries.
func (s *Service) listWithFormer(ctx context.Context, cluster string) ([]remote.Object, error) {
	found, err := s.listManifests(ctx, cluster)
	if err != nil || cluster != s.node.ClusterID() {
		return found, err
	}
	former, err := s.node.FormerIDs(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range former {
		more, err := s.listManifests(ctx, id)
		if err != nil {
			return nil, err
		}
		found = append(found, more...)
	}
	return found, nil
}

// readManifest returns an error only if the store fails. A manifest that is damaged or too new has its field err set.
func (s *Service) readManifest(ctx context.Context, o remote.Object) (*manifest, error) {
	named := &manifest{ID: path.Base(o.Name), Cluster: remote.ClusterOf(o.Name)}
	named.Time, _ = timeOf(named.ID)
	if o.Size == 0 || o.Size > maxManifestBytes {
		named.err = fmt.Errorf("%s: %w: it has %d bytes", o.Name, errDamaged, o.Size)
		return named, nil
	}
	b := make([]byte, o.Size)
	switch err := s.store.Get(ctx, o.Name, 0, b); {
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
func (s *Service) readManifests(ctx context.Context, objects []remote.Object) iter.Seq2[*manifest, error] {
	return func(yield func(*manifest, error) bool) {
		for rest, ahead := objects, 1; len(rest) > 0; ahead = min(2*ahead, parallelLists) {
			manifests := make([]*manifest, min(ahead, len(rest)))
			var reads errgroup.Group
			for i, o := range rest[:len(manifests)] {
				reads.Go(func() (err error) {
					manifests[i], err = s.readManifest(ctx, o)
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

// open returns a readable manifest by its ID. An empty cluster ID means any cluster.
func (s *Service) open(ctx context.Context, cluster, id string) (*manifest, error) {
	objects, err := s.listManifests(ctx, cluster)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(objects, func(o remote.Object) bool { return path.Base(o.Name) == id })
	if i < 0 {
		if r := s.node.Image().Restore; r.Running() && r.Cluster == cluster && r.Backup == id {
			return s.openClaimed(ctx, r)
		}
		return nil, fmt.Errorf("there is no backup %.100q: `balsa backup list` shows the backups", id)
	}
	m, err := s.readManifest(ctx, objects[i])
	if err != nil {
		return nil, err
	}
	return m, m.err
}

// newest returns this cluster's newest backup and its newest complete backup. Each may be nil.
func (s *Service) newest(ctx context.Context) (last, complete *manifest, err error) {
	return s.newestWhere(ctx, (*manifest).complete)
}

// newestWhere returns this cluster's newest backup, and the newest for which accept returns true.
func (s *Service) newestWhere(ctx context.Context, accept func(*manifest) bool) (last, accepted *manifest, err error) {
	objects, err := s.listManifests(ctx, s.node.ClusterID())
	if err != nil {
		return nil, nil, err
	}
	for m, err := range s.readManifests(ctx, objects) {
		if err != nil {
			return nil, nil, err
		}
		last = cmp.Or(last, m)
		if accept(m) {
			return last, m, nil
		}
	}
	return last, nil, nil
}

// List lists the backups of a cluster, newest first. An empty ID means all clusters that use the store.
func (s *Service) List(ctx context.Context, cluster string) (*api.BackupList, error) {
	if s.store == nil {
		return nil, remote.ErrNotConfigured
	}
	objects, err := s.listManifests(ctx, cluster)
	if err != nil {
		return nil, err
	}
	list := &api.BackupList{Backups: []api.Backup{}}
	for m, err := range s.readManifests(ctx, objects[:min(len(objects), maxBackupsListed)]) {
		if err != nil {
			return nil, err
		}
		list.Backups = append(list.Backups, *s.knownDamage().describe(m))
	}
	return list, nil
}

// Referenced calls keep with the name of every object of the backups that are kept, possibly more than once. It fails
// if it cannot read such a backup (safety rule T4). The first of the clusters is this one, and the others are those
// that it has taken over.
//
// A backup is kept for balsa.backup.retention.ms, and at least as long as the sweep spares its manifest. The newest
// backup, the newest complete backup and the newest complete backup without known damage are always kept. Those of
// another cluster are kept until this cluster has a complete, undamaged backup with a topic or a queue.
func (s *Service) Referenced(ctx context.Context, clusters []string, keep func(name string)) error {
	expired, err := s.expiry(ctx)
	if err != nil {
		return err
	}
	if err := s.keepDraft(ctx, keep); err != nil {
		return err
	}
	tables := s.newTableWalk(&s.keptTables)
	defer tables.end()
	var replaced bool // this cluster has a backup that supersedes those of the others
	for i, cluster := range clusters {
		objects, err := s.listManifests(ctx, cluster)
		if err != nil {
			return err
		}
		// A directory that is not mounted has no manifests, and no marker either.
		if err := s.store.CheckMarker(ctx); err != nil {
			return err
		}
		kept, intact, err := s.chooseKept(ctx, objects, expired, replaced)
		if err != nil {
			return err
		}
		for _, m := range kept {
			keep(m.name())
			if err := tables.keep(ctx, m, keep); err != nil {
				if isLoss(err) && s.knownDamage().of(m) == nil {
					s.surveyDue.Store(true)
				}
				return s.stopSweep(m.name(), err)
			}
		}
		replaced = replaced || (i == 0 && intact)
	}
	return nil
}

// chooseKept returns the kept backups of one cluster, and whether one of them is complete, undamaged and not empty. The
// manifests are sorted with the newest first. If superseded is set, no expired backup is kept.
func (s *Service) chooseKept(
	ctx context.Context, manifests []remote.Object, expired func(remote.Object) bool, superseded bool,
) (kept []*manifest, intact bool, _ error) {
	known, haveComplete := s.knownDamage(), false
	for n, o := range manifests {
		if superseded && expired(o) {
			continue
		}
		m, err := s.readManifest(ctx, o)
		if err == nil {
			err = m.err
		}
		if err != nil {
			return nil, false, s.stopSweep(o.Name, err)
		}
		restorable := m.complete() && known.of(m) == nil
		if n == 0 || !expired(o) || restorable || (m.complete() && !haveComplete) {
			kept = append(kept, m)
		}
		haveComplete = haveComplete || m.complete()
		if restorable {
			superseded, intact = true, intact || m.Topics+m.Queues > 0
		}
	}
	return kept, intact, nil
}

// stopSweep returns the error for a kept backup that cannot be read, and brings a loss into the status.
func (s *Service) stopSweep(manifest string, err error) error {
	if !isLoss(err) {
		return fmt.Errorf("backup %s: %w", path.Base(manifest), err)
	}
	s.newestStale.Store(true)
	return fmt.Errorf("%w; repair it, or delete the object %s to give that backup up", err, manifest)
}

// Spared calls keep with the objects of the backups that have expired but are still listed, as far as they can be read.
func (s *Service) Spared(ctx context.Context, manifests []remote.Object, keep func(name string)) error {
	tables := s.newTableWalk(&s.sparedTables)
	defer tables.end()
	sorted := slices.SortedFunc(slices.Values(manifests), func(a, b remote.Object) int {
		return cmp.Compare(b.Name, a.Name)
	})
	for m, err := range s.readManifests(ctx, sorted) {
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
func (s *Service) expiry(ctx context.Context) (func(remote.Object) bool, error) {
	// The sweep has just renewed the marker, and measures ages from that time.
	renewed, err := s.store.LastSeen(ctx, s.node.ClusterID())
	if err != nil {
		return nil, err
	}
	retention := s.node.Config().BackupRetention()
	// The store's own clock may jump, so the brokers' clock must agree (safety rule 19).
	_, distrust := s.node.Clock()
	now := s.now()
	return func(o remote.Object) bool {
		made, _ := timeOf(path.Base(o.Name))
		return retention >= 0 && distrust == nil && now.Sub(made) >= retention &&
			!o.Modified.IsZero() && renewed.Sub(o.Modified) >= max(retention, remote.Grace)
	}, nil
}
