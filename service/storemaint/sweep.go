package storemaint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

// earlySweep limits the wait for the first sweep of a new controller, and for the next sweep after a failed one.
const earlySweep = 10 * time.Minute

func (k *Service) sweepLoop(ctx context.Context) {
	last, early := time.Now(), true
	for retry.Sleep(ctx, tick) == nil {
		interval := k.node.Config().RemoteSweepInterval()
		if interval < 0 || !k.isController() || !k.marked() {
			last, early = time.Now(), true
			k.mu.Lock()
			k.sweep = nil
			k.mu.Unlock()
			continue
		}
		if early {
			interval = min(interval, earlySweep)
		}
		if time.Since(last) < interval {
			continue
		}
		restoring := k.node.Image().Restore.Running()
		swept, err := k.Sweep(ctx)
		// A restore that never ends must show in the status, but one that has only interrupted the sweep is no failure.
		interrupted := errors.Is(err, remote.ErrYielded) && !restoring
		if ctx.Err() == nil && !interrupted {
			k.recordSweep(swept, err)
		}
		last, early = time.Now(), err != nil
	}
}

// Sweep deletes expired backups and unreferenced objects now. It fails on any broker but the controller (safety rule
// T4).
func (k *Service) Sweep(ctx context.Context) (remote.Swept, error) { return k.runSweep(ctx, false) }

func (k *Service) runSweep(ctx context.Context, onlyClaims bool) (swept remote.Swept, err error) {
	if err := k.available(); err != nil {
		return swept, err
	}
	// Another controller may start a restore, which makes old objects referenced again. So the sweep ends with its term.
	term, err := k.confirmController(ctx)
	if err != nil {
		return swept, err
	}
	// Backups expire by this broker's clock.
	if _, distrust := k.node.Clock(); distrust != nil && !onlyClaims {
		return swept, distrust
	}
	confirm := func(ctx context.Context) error {
		now, err := k.confirmController(ctx)
		if err == nil && now != term {
			return errors.New("the controller has changed")
		}
		return err
	}
	recovered, err := k.inherit(ctx)
	original := func() bool { return !recovered && k.node.Image().Restore == nil }
	if err != nil || (onlyClaims && original()) {
		return swept, err
	}
	err = k.o.Backups.Exclusive(ctx, func(ctx context.Context) (err error) {
		obsolete, err := k.checkForCopies(ctx)
		if err != nil { // rule T16
			return err
		}
		r := &references{Service: k, original: original()}
		swept, err = k.store.Sweep(ctx, remote.Sweep{
			Referenced: r.collect, Spared: k.o.Backups.Spared, Confirm: confirm,
			Original: r.original, OnlyClaims: onlyClaims,
		})
		if onlyClaims {
			return cmp.Or(err, r.unasked)
		}
		if err == nil {
			k.deleteTokens(ctx, obsolete)
		}
		return err
	})
	return swept, err
}

// references collects the objects that the cluster needs, for one sweep.
type references struct {
	*Service
	original bool  // see remote.Sweep.Original
	unasked  error // why the partitions could not be read, if the sweep continues without them
}

// collect implements remote.Sweep.Referenced.
func (r *references) collect(ctx context.Context, clusters []string, keep func(name string)) (bool, error) {
	if err := r.o.Backups.Referenced(ctx, clusters, keep); err != nil {
		return false, fmt.Errorf("reading the backups: %w", err)
	}
	tiered, err := r.hasTieredObjects(ctx, clusters)
	switch {
	case err != nil, !tiered && r.original:
		return false, err
	case tiered:
		return true, r.collectObjects(ctx, keep)
	}
	// A cluster that owns no tiered objects can expire its backups while some of its partitions are offline.
	r.unasked = r.collectObjects(ctx, keep)
	return r.unasked == nil, nil
}

func (k *Service) hasTieredObjects(ctx context.Context, clusters []string) (bool, error) {
	errFound := errors.New("found")
	for _, cluster := range clusters {
		err := k.store.List(ctx, remote.TopicsPrefix(cluster), func(remote.Object) error { return errFound })
		if errors.Is(err, errFound) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

func (k *Service) recordSweep(swept remote.Swept, err error) {
	result := &api.RemoteSweep{
		Time: time.Now(), KeptObjects: swept.KeptObjects, KeptBytes: swept.KeptBytes,
		DeletedObjects: swept.DeletedObjects, DeletedBytes: swept.DeletedBytes, ClaimedBytes: swept.ClaimedBytes,
	}
	if err != nil {
		k.o.Logger.Warn("the sweep of the object store did not finish", "err", err)
	} else if swept.DeletedObjects > 0 {
		k.o.Logger.Info("deleted objects that are no longer needed",
			"objects", swept.DeletedObjects, "bytes", swept.DeletedBytes)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		result.Error, result.FailingSince = err.Error(), result.Time
		if k.sweep != nil {
			result.FailingSince = cmp.Or(k.sweep.FailingSince, result.Time)
		}
		k.sweepsFailed++
	}
	k.sweep = result
	k.sweptBytes += swept.DeletedBytes
}
