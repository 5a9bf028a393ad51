package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/segment/remote"
)

// This file chooses the backup that a restore or a verification means.

// candidates returns the manifests that a request allows, newest first. An empty cluster ID means all clusters.
func (c *catalog) candidates(ctx context.Context, cluster string, r api.RestoreRequest) ([]remote.Object, error) {
	objects, err := c.listWithFormer(ctx, cluster)
	return slices.DeleteFunc(objects, func(o remote.Object) bool {
		id := path.Base(o.Name)
		made, _ := timeOf(id)
		return (byID(r) && id != r.Backup) || (!r.At.IsZero() && made.After(r.At))
	}), err
}

func byID(r api.RestoreRequest) bool { return r.Backup != "" && r.Backup != api.LatestBackup }

// tooLate reports whether a backup that candidates has returned is newer than requested, by less than a second.
func tooLate(m *manifest, r api.RestoreRequest) bool { return !r.At.IsZero() && m.Time.After(r.At) }

// unreadable is the error for a candidate that cannot be read, because silently using an older backup would lose data.
func unreadable(m *manifest) error {
	return fmt.Errorf("backup %s cannot be read; name an older backup to use that: %w", m.ID, m.err)
}

// chooseForCluster returns the backup from which a whole cluster is restored.
func (c *catalog) chooseForCluster(ctx context.Context, r api.RestoreRequest) (*manifest, error) {
	if byID(r) {
		return c.open(ctx, r.Cluster, r.Backup)
	}
	found, err := c.newestOfOthers(ctx, r)
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, errors.New("the object store has no suitable backup of another cluster: `balsa backup list` " +
			"shows the backups")
	case len(found) > 1:
		return nil, fmt.Errorf("the object store has backups of several clusters: %s. Choose one with --cluster",
			someBackups(found))
	}
	return found[0], nil
}

func someBackups(list []*manifest) string {
	var names []string
	for _, m := range list {
		names = append(names, fmt.Sprintf("%s (last backup %s)", m.Cluster, m.ID))
	}
	return some(names)
}

// newestOfOthers returns for each other cluster the backup that a restore would use.
func (c *catalog) newestOfOthers(ctx context.Context, r api.RestoreRequest) (found []*manifest, _ error) {
	objects, err := c.candidates(ctx, r.Cluster, r)
	if err != nil {
		return nil, err
	}
	byCluster := map[string][]remote.Object{}
	for _, o := range objects {
		if id := remote.ClusterOf(o.Name); id == r.Cluster || id != c.node.ClusterID() {
			byCluster[id] = append(byCluster[id], o)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byCluster)) {
		m, err := c.newestUsable(ctx, byCluster[id], r)
		if err != nil {
			return nil, err
		}
		// A cluster that was started for a restore and then abandoned has left empty backups.
		if m != nil && (!m.empty() || len(byCluster) == 1) {
			found = append(found, m)
		}
	}
	return found, nil
}

// newestUsable returns the newest complete backup, or the newest of any kind if partial ones are allowed or no backup
// is complete. It returns nil if there is none.
func (c *catalog) newestUsable(ctx context.Context, objects []remote.Object, r api.RestoreRequest) (*manifest, error) {
	var partial *manifest
	for m, err := range c.readManifests(ctx, objects) {
		switch {
		case err != nil:
			return nil, err
		case m.err != nil:
			return nil, unreadable(m)
		case tooLate(m, r), m.VHost != "":
		case m.complete() || r.AllowPartial:
			return m, nil
		default:
			partial = cmp.Or(partial, m)
		}
	}
	return partial, nil
}

// findToVerify finds a backup of any cluster by its ID. The latest backup is this cluster's, unless that is empty: a
// cluster that was started for a restore verifies the backup that the restore would use.
func (c *catalog) findToVerify(ctx context.Context, id string) (*manifest, error) {
	if id != api.LatestBackup {
		return c.open(ctx, "", id)
	}
	last, complete, err := c.newestOwn(ctx)
	switch {
	case err != nil:
		return nil, err
	case last != nil && last.err != nil:
		return nil, last.err
	case complete != nil && (!complete.empty() || complete.Excluded.Count > 0):
		return complete, nil
	case last != nil && !last.empty():
		return last, nil
	}
	others, err := c.newestOfOthers(ctx, api.RestoreRequest{})
	switch {
	case err != nil:
		return nil, err
	case len(others) == 1 && !others[0].empty():
		return others[0], nil
	case len(others) > 1:
		return nil, fmt.Errorf("this cluster has no backup with a topic or a queue, but several others have. "+
			"Name the backup to verify: %s", someBackups(others))
	case last == nil:
		return c.chooseForCluster(ctx, api.RestoreRequest{})
	}
	return cmp.Or(complete, last), nil
}
