package remote

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// usageTime limits the listing for a status, because a store can have millions of objects.
const usageTime = 2 * time.Second

// Usage is what one cluster has in the store. See api.RemoteUsage.
type Usage struct {
	Cluster                    string
	Backups, BackupBytes       int64
	TieredObjects, TieredBytes int64
	Partial                    bool
	LastSeen                   time.Time
	Abandoned                  bool
}

// Usage describes the clusters that have backups or tiered records in the store.
func (c *Client) Usage(ctx context.Context) ([]Usage, error) {
	clusters, listErr := c.Clusters(ctx)
	now, seenErr := c.LastSeen(ctx, c.ClusterID())
	all, err := c.measure(ctx, clusters, nil, usageTime)
	all = slices.DeleteFunc(all, func(u Usage) bool { return u.BackupBytes+u.TieredBytes == 0 })
	for i, u := range all {
		m, markerErr := c.readRenewedMarker(ctx, u.Cluster)
		all[i].LastSeen, all[i].Abandoned = m.renewed, m.found && len(m.takenBy) == 0 && now.Sub(m.renewed) >= TakeOverAfter
		err = cmp.Or(err, markerErr)
	}
	return all, cmp.Or(listErr, seenErr, err)
}

// measure adds up the objects of some clusters for a limited time, except for the claimed ones.
func (c *Client) measure(ctx context.Context, ids []string, except claimedSet, limit time.Duration) ([]Usage, error) {
	all, errEnough, began := make([]Usage, len(ids)), errors.New("enough"), time.Now()
	var lists errgroup.Group
	lists.SetLimit(parallelLists)
	for i, cluster := range ids {
		add := func(prefix string, objects, bytes *int64) error {
			return c.List(ctx, prefix, func(o Object) error {
				if !except[o.Name] {
					*objects, *bytes = *objects+1, *bytes+o.Size
				}
				if time.Since(began) > limit {
					return errEnough
				}
				return nil
			})
		}
		lists.Go(func() error {
			u := &all[i]
			err := cmp.Or(add(BackupsPrefix(cluster), &u.Backups, &u.BackupBytes),
				add(TopicsPrefix(cluster), &u.TieredObjects, &u.TieredBytes),
				add(PiecesPrefix(cluster), new(int64), &u.BackupBytes))
			u.Cluster, u.Partial = cluster, errors.Is(err, errEnough)
			if u.Partial {
				return nil
			}
			return err
		})
	}
	return all, lists.Wait()
}
