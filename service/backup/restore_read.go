package backup

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

// This file reads the backup of a restore.

// readPatience is how long work that has made progress waits for a failing store, before it makes room for other work.
const readPatience = 15 * time.Minute

// openRestored is openContents with only the partitions that the running restore fills.
func (rs *restorer) openRestored(ctx context.Context, img *meta.Image) (backupContents, error) {
	b, err := rs.env.catalog.openContents(ctx, img.Restore)
	if err != nil {
		return b, err
	}
	restored := table{}
	for p := range restoredPartitions(img) {
		restored[p.from] = cmp.Or(b.table[p.from], &entry{})
	}
	b.table = restored
	return b, nil
}

// readPatiently reads an extent, and retries for the given time while the store fails. It calls failed before each
// retry, which can end the wait with an error.
func (x extent) readPatiently(
	ctx context.Context, store remote.Store, patience time.Duration, failed func(error) error,
) ([]byte, error) {
	backoff := retry.Backoff{Min: tick, Max: 10 * time.Second}
	for began := time.Now(); ; {
		content, err := x.read(ctx, store)
		if err == nil || isLoss(err) || time.Since(began) >= patience {
			return content, err
		}
		if err := failed(err); err != nil {
			return nil, err
		}
		if backoff.Wait(ctx) != nil {
			return nil, err
		}
	}
}

// readOrConfirmLoss reads an extent on the controller. It reports a loss only if it has seen it twice, and the store
// still has the backup.
func (rs *restorer) readOrConfirmLoss(ctx context.Context, r *meta.Restore, x extent) (content []byte, err error) {
	for range 2 {
		content, err = x.readPatiently(ctx, rs.env.throttled, readPatience, func(err error) error {
			rs.watch.setProblem(r, err)
			return nil
		})
		if !isLoss(err) {
			break
		}
		if err := rs.checkRestoreSource(ctx, r); err != nil {
			return nil, err
		}
	}
	return content, err
}

// checkRestoreSource returns an error that is not a loss if the manifest of a restore cannot be read.
func (rs *restorer) checkRestoreSource(ctx context.Context, r *meta.Restore) error {
	err := rs.env.store.Get(ctx, remote.BackupsPrefix(r.Cluster)+r.Backup, 0, make([]byte, 1))
	if !isLoss(err) {
		return err
	}
	if _, err := rs.env.catalog.open(ctx, r.Cluster, r.Backup); err != nil { // it may have expired, and have a copy
		return fmt.Errorf("the object store no longer has backup %s: check that it is mounted", r.Backup)
	}
	return nil
}
