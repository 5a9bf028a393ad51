package storemaint

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

// markerCreated is the runtime parameter that records the creation of the marker. Its value is the cluster's ID as a
// JSON string, so it does not apply to a cluster that was restored from this one.
var markerCreated = meta.ParameterKey{Component: "object-store", Name: "marker"}

// marked reports whether the cluster has ever created its marker.
func (k *Service) marked() bool {
	return k.markedID() != "" && k.markedID() == k.node.Image().ClusterID
}

// markedID returns the ID under which the cluster last created a marker, or "". A recovery changes the cluster's ID.
func (k *Service) markedID() string {
	return strings.Trim(k.node.Image().Parameters.Get(markerCreated), `"`)
}

// markerLoop creates the marker once in the life of the cluster, and then renews it. Both are the controller's work.
func (k *Service) markerLoop(ctx context.Context) {
	var next time.Time
	for retry.Sleep(ctx, tick) == nil {
		if !k.isController() || k.available() != nil {
			next = time.Time{}
			continue
		}
		if time.Now().Before(next) {
			continue
		}
		var err error
		pause := maxProbe
		if k.marked() {
			_, err = k.store.RenewMarker(ctx)
		} else {
			pause = minProbe
			err = k.markOnce(ctx)
		}
		if err == nil {
			_, err = k.checkForCopies(ctx)
		}
		if err == nil || errors.Is(err, errCopied) {
			pause = remote.RenewInterval
		} else if ctx.Err() == nil {
			k.o.Logger.Debug("writing the marker", "err", err) // the client has logged a failure of the store
		}
		next = time.Now().Add(pause)
	}
}

// markOnce creates the marker, unless the cluster has done so before. A marker that has disappeared since means that
// the broker sees the wrong store, for example an unmounted directory (safety rule T5).
func (k *Service) markOnce(ctx context.Context) error {
	// A controller that has just restarted may not have applied the parameter yet.
	if _, err := k.confirmController(ctx); err != nil || k.marked() {
		return err
	}
	if former := k.markedID(); former != "" {
		_, err := remote.Stat(ctx, k.store, remote.MarkerName(former))
		if errors.Is(err, remote.ErrNotFound) {
			err = k.store.CheckMarker(ctx) // this is not the store that the cluster used before its recovery
		}
		if err != nil {
			return err
		}
	}
	return k.createMarker(ctx)
}

func (k *Service) createMarker(ctx context.Context) error {
	if err := k.store.CreateMarker(ctx); err != nil {
		return err
	}
	k.o.Logger.Info("created the cluster's marker in the object store", "location", k.store.Location())
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	created := meta.Parameter{ParameterKey: markerCreated, Value: `"` + k.node.Image().ClusterID + `"`}
	return k.node.Admin.SetParameters(ctx, created)
}

func (k *Service) confirmController(ctx context.Context) (term uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	return k.node.Metadata.ConfirmController(ctx)
}

// CreateMarker creates the marker at an operator's request, after the store was emptied or replaced. It also forgets
// the copies of the cluster that have used the store.
func (k *Service) CreateMarker(ctx context.Context) (*api.RemoteOwner, error) {
	if err := k.available(); err != nil {
		return nil, err
	}
	if err := k.createMarker(ctx); err != nil {
		return nil, err
	}
	if err := k.forgetCopies(ctx); err != nil {
		return nil, err
	}
	return k.ownerAfterChange(ctx), nil
}

// awaitMarker gives the controller of a new cluster time to create the marker. It returns early if the store fails.
func (k *Service) awaitMarker(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for !k.marked() {
		cause := remote.CauseOf(k.store.CheckMarker(ctx))
		if cause != remote.NoMarker || retry.Sleep(ctx, tick) != nil {
			return
		}
	}
}
