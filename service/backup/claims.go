package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

// This file protects a restore from the sweeps of this cluster and of others. See docs/design/object-store.md.

// claimLevel is the balsa.version from which every broker of a cluster respects claims.
const claimLevel = 12

// Exclusive runs f, a sweep on the controller, while no backup, verification or restore runs (safety rule T4). It waits
// for backups and verifications without delaying further ones. It returns remote.ErrYielded during a restore, and if
// the request for a restore has interrupted f.
func (s *Service) Exclusive(ctx context.Context, f func(context.Context) error) error {
	for !s.users.TryAcquire(allUsers) {
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	defer s.users.Release(allUsers)
	img, err := s.node.LatestImage(ctx)
	if err != nil {
		return err
	}
	if img.Restore.Running() {
		return remote.ErrYielded
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.endSweep.Store(&cancel)
	err = f(ctx)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// interruptSweep takes one unit of s.users, and ends a sweep that is in the way.
func (s *Service) interruptSweep(ctx context.Context) error {
	for !s.users.TryAcquire(1) {
		if cancel := s.endSweep.Load(); cancel != nil {
			(*cancel)(remote.ErrYielded)
		}
		if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// claimAndCheck claims the objects of a restore, and then checks them (safety rule T12). A dry run claims nothing.
func (s *Service) claimAndCheck(ctx context.Context, p *restorePlan) error {
	m, objects := p.manifest, p.table.objects(true)
	objects[m.Image.Object], objects[m.Table.Object] = true, true
	s.noteOwners(p, objects)
	if p.request.DryRun {
		return s.checkObjects(ctx, p)
	}
	if err := s.rememberSource(ctx); err != nil {
		return err
	}
	// This cluster does not sweep during a restore. But a sweep that was just interrupted may have sent the request that
	// deletes an expired manifest.
	retention := s.node.Config().BackupRetention()
	if m.Cluster == s.node.ClusterID() && (retention < 0 || s.now().Sub(m.Time) < retention-time.Second) {
		return s.checkObjects(ctx, p)
	}
	if p.offsets { // the offsets of a single topic are read from a log that is not in its plan
		internal, err := m.readTable(ctx, s.store)
		if err != nil {
			return err
		}
		maps.DeleteFunc(internal, func(key meta.PartitionKey, _ *entry) bool {
			t := p.image.TopicByID(key.Topic)
			return t == nil || !t.Internal
		})
		maps.Copy(objects, internal.objects(false))
	}
	encoded, err := m.encode()
	if err != nil {
		return err
	}
	claims, err := s.store.ClaimBackup(ctx, m.name(), encoded, objects)
	switch cause := remote.CauseOf(err); {
	case err == nil:
		err = s.checkObjects(ctx, p)
	case cause == remote.Refused, cause == remote.Full, cause == remote.NoMarker:
		// After a disaster, a read-only copy of the store may be all that is left.
		p.note("The backup's objects could not be claimed, so the cluster that owns them may delete them: %v.", err)
		err = s.checkObjects(ctx, p)
	case errors.Is(err, remote.ErrNotFound):
		err = fmt.Errorf("backup %s has just expired: choose a later one", m.ID)
	}
	if err != nil {
		s.store.Withdraw(ctx, claims)
	}
	return err
}

// noteOwners names the clusters on whose objects the restored topics will depend.
func (s *Service) noteOwners(p *restorePlan, objects map[string]bool) {
	owners := map[string]bool{}
	for name := range objects {
		owner := remote.ClusterOf(name)
		if owner != s.node.ClusterID() && strings.HasPrefix(name, remote.TopicsPrefix(owner)) {
			owners[owner] = true
		}
	}
	if len(owners) == 0 || p.manifest.Cluster == s.node.ClusterID() {
		return
	}
	names := some(slices.Sorted(maps.Keys(owners)))
	p.note("Older records are not copied: this cluster claims their objects from cluster %s. If you discard this "+
		"cluster, run `balsa remote release -- %s` there.", names, s.node.ClusterID())
	if p.image.Feature(meta.FeatureBalsa) < claimLevel {
		p.note("Cluster %s may run a version of Balsa that ignores claims. Upgrade it or take it over. Otherwise it "+
			"deletes tiered records that this cluster still needs.", p.manifest.Cluster)
	}
}

// openClaimed returns the copy of a manifest that has expired since its restore began.
func (s *Service) openClaimed(ctx context.Context, r *meta.Restore) (*manifest, error) {
	b, err := s.store.ClaimedManifest(ctx, remote.BackupsPrefix(r.Cluster)+r.Backup)
	if err != nil {
		return nil, err
	}
	return decodeManifest(b)
}

func sourceKey(cluster string) meta.ParameterKey {
	return meta.ParameterKey{Component: storeComponent, Name: "restored-from/" + cluster}
}

// rememberSource records the source of the last restore, before the next restore replaces it in the metadata.
func (s *Service) rememberSource(ctx context.Context) error {
	img := s.node.Image()
	r := img.Restore
	if r == nil || r.State != meta.RestoreDone || r.Cluster == img.ClusterID {
		return nil
	}
	source := meta.Parameter{ParameterKey: sourceKey(r.Cluster), Value: "true"}
	return s.node.Change(ctx, meta.SetParameters{Changes: []meta.Parameter{source}})[0]
}

// RestoredFrom reports whether this cluster has restored anything from a backup of another cluster.
func (s *Service) RestoredFrom(cluster string) bool {
	img := s.node.Image()
	r := img.Restore
	last := r != nil && r.Cluster == cluster && r.State != meta.RestoreCancelled
	return last || img.Parameters.Get(sourceKey(cluster)) != ""
}
