package storemaint

import (
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

// claimInterval is how often the claims are updated if sweeps, which also update them, are disabled or rare.
const claimInterval = time.Hour

// claimLoop updates the cluster's claims when this broker becomes the controller, because a recovery or an earlier
// version has written none. It does so again after each restore, which no longer needs the pieces of its backup.
func (k *Service) claimLoop(ctx context.Context) {
	var next time.Time
	var restore string
	pause := minProbe
	for retry.Sleep(ctx, tick) == nil {
		r := k.node.Image().Restore
		if !k.isController() || !k.marked() || r.Running() {
			next, pause = time.Time{}, minProbe
			continue
		}
		if r != nil && r.ID != restore {
			next, restore = time.Time{}, r.ID
		}
		if time.Now().Before(next) {
			continue
		}
		_, err := k.runSweep(ctx, true)
		if err == nil {
			next, pause = time.Now().Add(claimInterval), minProbe
			continue
		}
		// The first attempts of a new controller often fail, because partitions have no leaders yet.
		if pause >= maxProbe && ctx.Err() == nil && remote.CauseOf(err) == "" && !errors.Is(err, remote.ErrYielded) {
			k.o.Logger.Warn("the claims on other clusters' objects are not up to date", "err", err)
		}
		next, pause = time.Now().Add(pause), min(2*pause, earlySweep)
	}
}

// inherit takes over the IDs that the cluster had before its recoveries, and reports whether there are any.
func (k *Service) inherit(ctx context.Context) (recovered bool, err error) {
	former, err := k.node.FormerIDs(ctx)
	if err != nil {
		return false, err
	}
	for _, id := range former {
		if err := k.store.Inherit(ctx, id); err != nil {
			return true, err
		}
	}
	return len(former) > 0, nil
}
