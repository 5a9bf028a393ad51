package storemaint

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/segment/remote"
)

// This file serves the operator's requests about the owners of objects and the claims on them. They run on any broker.

// TakeOver makes this cluster the owner of the objects of a stopped cluster. Without force, this cluster must have been
// restored or recovered from it.
func (k *Service) TakeOver(ctx context.Context, cluster string, force bool) (*api.RemoteOwner, error) {
	if err := k.mayTakeOver(ctx, cluster, force); err != nil {
		return nil, err
	}
	if err := k.store.TakeOver(ctx, cluster); err != nil {
		return nil, err
	}
	k.o.Logger.Warn("took over the objects of another cluster", "cluster", cluster)
	return k.ownerAfterChange(ctx), nil
}

// PlanTakeOver makes the checks of TakeOver, and describes what the sweep could then delete.
func (k *Service) PlanTakeOver(ctx context.Context, cluster string, force bool) (*api.TakeOverPlan, error) {
	if err := k.mayTakeOver(ctx, cluster, force); err != nil {
		return nil, err
	}
	usage, err := k.store.PlanTakeOver(ctx, cluster)
	p := &api.TakeOverPlan{}
	for _, u := range usage {
		p.Clusters, p.Partial = append(p.Clusters, u.Cluster), p.Partial || u.Partial
		p.Backups += u.Backups
		p.Objects += u.TieredObjects
		p.Bytes += u.TieredBytes
	}
	return p, err
}

// mayTakeOver refuses a cluster that this one has not replaced, and that may only be switched off (safety rule T5).
func (k *Service) mayTakeOver(ctx context.Context, cluster string, force bool) error {
	if err := k.ready(ctx); err != nil || force || k.o.Backups.RestoredFrom(cluster) {
		return err
	}
	former, err := k.node.FormerIDs(ctx)
	if err != nil || slices.Contains(former, cluster) {
		return err
	}
	owned, err := k.store.Owned(ctx)
	if err != nil || slices.Contains(owned, cluster) {
		return err
	}
	// The source of a restore may itself have been restored, and an earlier version kept only the last source.
	claims, err := k.store.Dependencies(ctx)
	if err != nil || slices.ContainsFunc(claims, func(d remote.Dependency) bool { return d.Owner == cluster }) {
		return err
	}
	return fmt.Errorf("this cluster has no record of a restore from cluster %.128q: check the ID, or pass --force "+
		"to give up all backups and tiered records of that cluster", cluster)
}

// UndoTakeOver returns its objects to a cluster that was taken over, which may be this one.
func (k *Service) UndoTakeOver(ctx context.Context, cluster string, dryRun bool) (*api.RemoteOwner, error) {
	if err := k.ready(ctx); err != nil {
		return nil, err
	}
	if err := k.store.UndoTakeOver(ctx, cluster, dryRun); err != nil {
		return nil, err
	}
	if dryRun {
		return &api.RemoteOwner{Location: k.store.Location(), Cluster: k.store.ClusterID()}, nil
	}
	k.o.Logger.Warn("undid a take-over", "cluster", cluster)
	return k.ownerAfterChange(ctx), nil
}

// Claims reads from the store which clusters depend on this one's objects and the reverse, and what each occupies.
func (k *Service) Claims(ctx context.Context) (*api.RemoteClaims, error) {
	if err := k.ready(ctx); err != nil {
		return nil, err
	}
	list, listErr := k.store.Dependencies(ctx)
	usage, err := k.store.Usage(ctx)
	if err := cmp.Or(listErr, err); err != nil {
		return nil, err
	}
	owner, err := k.owner(ctx)
	if err != nil {
		return nil, err
	}
	return describeClaims(owner, list, usage...), nil
}

// Release deletes the claims of a stopped cluster on this one's objects, and returns them.
func (k *Service) Release(ctx context.Context, cluster string, dryRun bool) (*api.RemoteClaims, error) {
	if err := k.ready(ctx); err != nil {
		return nil, err
	}

	// A release does not change the owner. It is read first, so that no error can follow the change.
	owner, err := k.owner(ctx)
	if err != nil {
		return nil, err
	}
	list, err := k.store.Release(ctx, cluster, dryRun)
	if err != nil {
		return nil, err
	}
	if !dryRun {
		k.o.Logger.Warn("released the claims of another cluster", "cluster", cluster)
	}
	return describeClaims(owner, list), nil
}

func describeClaims(owner *api.RemoteOwner, list []remote.Dependency, usage ...remote.Usage) *api.RemoteClaims {
	out := &api.RemoteClaims{Cluster: owner.Cluster, TakenOver: owner.TakenOver, Claims: []api.RemoteClaim{}}
	for _, d := range list {
		out.Claims = append(out.Claims, api.RemoteClaim(d))
	}
	for _, u := range usage {
		out.Usage = append(out.Usage, api.RemoteUsage(u))
	}
	return out
}

// ownerAfterChange is like owner, but cannot fail, because an error would say that the change was refused.
func (k *Service) ownerAfterChange(ctx context.Context) *api.RemoteOwner {
	owner, err := k.owner(ctx)
	if err != nil {
		return &api.RemoteOwner{
			Location: k.store.Location(), Cluster: k.store.ClusterID(),
			Warning: "the change was made, but the store could not be read afterwards: " + err.Error(),
		}
	}
	return owner
}

func (k *Service) owner(ctx context.Context) (*api.RemoteOwner, error) {
	owned, err := k.store.Owned(ctx)
	if err != nil {
		return nil, err
	}
	return &api.RemoteOwner{Location: k.store.Location(), Cluster: owned[0], TakenOver: owned[1:]}, nil
}

// ready is like available, but first gives a new cluster time to create its marker.
func (k *Service) ready(ctx context.Context) error {
	err := k.available()
	if err == nil {
		k.awaitMarker(ctx)
	}
	return err
}
