package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

// Claims protects what backups and restores need from the sweeps of this cluster and of others. Its exported methods
// are for this cluster's sweep. See docs/design/object-store.md.
type Claims struct {
	env    *env
	damage *damageTracker
	drafts *draftStore
	jobs   *jobList
	sweeps *sweepLock

	// Only a sweep uses these fields, inside Exclusive.
	keptTables   tableDifferences // from the last call of Referenced
	sparedTables tableDifferences // from the last call of Spared
}

// claimLevel is the balsa.version from which every broker of a cluster respects claims.
const claimLevel = 12

// Exclusive runs f, a sweep on the controller, while no backup, verification or restore runs (safety rule T4). It waits
// for backups and verifications without delaying further ones. It returns remote.ErrYielded during a restore, and if
// the request for a restore has interrupted f.
func (c *Claims) Exclusive(ctx context.Context, f func(context.Context) error) error {
	return c.sweeps.exclusive(ctx, func(ctx context.Context) error {
		img, err := c.env.node.Metadata.LatestImage(ctx)
		if err != nil {
			return err
		}
		if img.Restore.Running() {
			return remote.ErrYielded
		}
		return f(ctx)
	})
}

// claim claims the objects of a restore, unless it is a dry run. If the restore does not begin, the caller must
// withdraw the returned claims, also after an error.
func (c *Claims) claim(ctx context.Context, p *restorePlan) ([]string, error) {
	m, objects := p.manifest, p.table.objects(true)
	objects[m.Image.Object], objects[m.Table.Object] = true, true
	c.noteOwners(p, objects)
	if p.request.DryRun {
		return nil, nil
	}
	if err := c.rememberSource(ctx); err != nil {
		return nil, err
	}
	maps.Copy(objects, p.groupLogs.objects(false))
	encoded, err := m.encode()
	if err != nil {
		return nil, err
	}
	// This cluster deletes nothing during a restore, but its request to delete the manifest may still be under way.
	own := m.Cluster == c.env.node.ClusterID()
	claims, err := c.env.store.ClaimBackup(ctx, m.name(), encoded, objects)
	switch cause := remote.CauseOf(err); {
	case err == nil, own && cause != "":
		err = nil
	case cause == remote.Refused, cause == remote.Full, cause == remote.NoMarker:
		// After a disaster, a read-only copy of the store may be all that is left.
		p.note("The backup's objects could not be claimed, so the cluster that owns them may delete them: %v.", err)
		err = nil
	case errors.Is(err, remote.ErrNotFound):
		err = fmt.Errorf("backup %s has just expired or was deleted: choose another one", m.ID)
	}
	return claims, err
}

// noteOwners names the clusters on whose objects the restored topics will depend.
func (c *Claims) noteOwners(p *restorePlan, objects map[string]bool) {
	owners := map[string]bool{}
	for name := range objects {
		owner := remote.ClusterOf(name)
		if owner != c.env.node.ClusterID() && strings.HasPrefix(name, remote.TopicsPrefix(owner)) {
			owners[owner] = true
		}
	}
	if len(owners) == 0 || p.manifest.Cluster == c.env.node.ClusterID() {
		return
	}
	names := some(slices.Sorted(maps.Keys(owners)))
	p.note("Older records are not copied: this cluster claims their objects from cluster %s. If you discard this "+
		"cluster, run `balsa remote take-over --force -- %s` there.", names, c.env.node.ClusterID())
	if p.image.Feature(meta.FeatureBalsa) < claimLevel {
		p.note("Cluster %s may run a version of Balsa that ignores claims. Upgrade it or take it over. Otherwise it "+
			"deletes tiered records that this cluster still needs.", p.manifest.Cluster)
	}
}

func sourceKey(cluster string) meta.ParameterKey { return recordKey("restored-from/", cluster) }

// rememberSource records the source of the last restore, before the next restore replaces it in the metadata.
func (c *Claims) rememberSource(ctx context.Context) error {
	img := c.env.node.Image()
	r := img.Restore
	if r == nil || r.State != meta.RestoreDone || r.Cluster == img.ClusterID {
		return nil
	}
	return c.env.changeParameters(ctx, jsonParameter(sourceKey(r.Cluster), true))
}

// RestoredFrom reports whether this cluster has restored anything from a backup of another cluster.
func (c *Claims) RestoredFrom(cluster string) bool {
	img := c.env.node.Image()
	r := img.Restore
	last := r != nil && r.Cluster == cluster && r.State != meta.RestoreCancelled
	return last || img.Parameters.Get(sourceKey(cluster)) != ""
}

const allUsers = math.MaxInt32

// sweepLock is held either by one sweep or deletion, or by any backups, verifications and starts of a restore.
type sweepLock struct {
	users    *semaphore.Weighted                     // a sweep takes all units, and any other user one
	endSweep atomic.Pointer[context.CancelCauseFunc] // interrupts the latest sweep
}

// exclusive runs f with the lock. It polls, so that it does not delay further users while it waits.
func (l *sweepLock) exclusive(ctx context.Context, f func(context.Context) error) error {
	for !l.users.TryAcquire(allUsers) {
		if retry.Sleep(ctx, time.Second) != nil {
			return context.Cause(ctx)
		}
	}
	defer l.users.Release(allUsers)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	l.endSweep.Store(&cancel)
	if err := f(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// share waits for a running sweep, and prevents further ones until release.
func (l *sweepLock) share(ctx context.Context) error { return l.users.Acquire(ctx, 1) }

// interrupt is like share, but ends a running sweep.
func (l *sweepLock) interrupt(ctx context.Context) error {
	for !l.users.TryAcquire(1) {
		if cancel := l.endSweep.Load(); cancel != nil {
			(*cancel)(remote.ErrYielded)
		}
		if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (l *sweepLock) release() { l.users.Release(1) }
