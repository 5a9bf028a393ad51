package remote

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// Grace is the age below which the sweep keeps every object, because an upload or a backup may be about to refer to
	// it. An object that nothing refers to yet may be put into a list or a manifest only while it is younger than half
	// of Grace.
	Grace = 24 * time.Hour
	// confirmInterval is how long a sweep deletes before it confirms again that it may.
	confirmInterval = 5 * time.Second
)

// Sweep describes one run of the garbage collection.
type Sweep struct {
	// Referenced calls keep with the name of every object that a partition or a kept backup refers to, including the
	// manifests of the kept backups. clusters are the IDs whose objects are swept; the first is this cluster's. It must
	// return an error unless it has read every manifest. partitions reports whether it has also read every partition.
	// If it has not, no tiered object is deleted.
	Referenced func(ctx context.Context, clusters []string, keep func(name string)) (partitions bool, err error)
	// Confirm returns an error unless this broker is still the only one that may delete objects.
	Confirm func(ctx context.Context) error
}

// Swept is the result of a sweep.
type Swept struct {
	KeptObjects, KeptBytes       int64
	DeletedObjects, DeletedBytes int64
}

// Sweep deletes the objects of this cluster, and of those that it has taken over, that are older than Grace and that
// nothing refers to (safety rule T4). Ages are measured with the store's clock, so a broker's clock cannot cause a
// deletion. Expired manifests are deleted first, so that an interrupted sweep leaves no backup without its objects.
func (c *Client) Sweep(ctx context.Context, s Sweep) (Swept, error) {
	var swept Swept
	now, err := c.RenewMarker(ctx)
	if err != nil {
		return swept, err
	}
	clusters, err := c.Owned(ctx)
	if err != nil {
		return swept, err
	}
	referenced := map[string]bool{}
	var partitions bool
	if partitions, err = s.Referenced(ctx, clusters, func(name string) { referenced[name] = true }); err != nil {
		return swept, fmt.Errorf("nothing was deleted: %w", err)
	}
	if err := c.checkKeepsBackup(ctx, referenced); err != nil {
		return swept, err
	}
	var confirmed time.Time
	visit := func(o Object) error {
		if referenced[o.Name] || o.Modified.IsZero() || now.Sub(o.Modified) < Grace {
			swept.KeptObjects++
			swept.KeptBytes += o.Size
			return nil
		}
		if time.Since(confirmed) >= confirmInterval {
			confirmed = time.Now()
			if err := s.Confirm(ctx); err != nil {
				return err
			}
			if err := c.CheckMarker(ctx); err != nil {
				return err
			}
		}
		if err := c.delete(ctx, o.Name); err != nil {
			return err
		}
		swept.DeletedObjects++
		swept.DeletedBytes += o.Size
		return nil
	}
	// Only these prefixes are swept, so that objects of a later version are left alone.
	prefixes := []func(string) string{BackupsPrefix, PiecesPrefix, TopicsPrefix, checksPrefix, uploadsPrefix}
	if !partitions {
		prefixes = []func(string) string{BackupsPrefix, PiecesPrefix, checksPrefix, uploadsPrefix}
	}
	for _, prefixOf := range prefixes {
		for _, cluster := range clusters {
			if err := c.List(ctx, prefixOf(cluster), visit); err != nil {
				return swept, err
			}
		}
	}
	return swept, nil
}

// checkKeepsBackup fails if this cluster has backups, and none of them is referenced. The newest backup never expires, so
// the store has then returned a wrong list, as a directory does while it is not mounted.
func (c *Client) checkKeepsBackup(ctx context.Context, referenced map[string]bool) error {
	var found, kept bool
	err := c.List(ctx, BackupsPrefix(c.ClusterID()), func(o Object) error {
		found, kept = true, kept || referenced[o.Name]
		return nil
	})
	if err == nil && found && !kept {
		return errors.New("nothing was deleted, because no backup would have been kept")
	}
	return err
}

func uploadsPrefix(cluster string) string { return cluster + "/" + uploadsDirectory + "/" }
