package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// This file decides which cluster may delete the objects of a cluster that has stopped (safety rule T5).

const (
	// TakeOverAfter is how long a marker must not have been renewed before its cluster counts as stopped.
	TakeOverAfter = time.Hour
	// countTime limits the listing of PlanTakeOver.
	countTime = 15 * time.Second
)

// ErrInUse refuses to take objects away from a cluster that may still be running.
var ErrInUse = errors.New("the cluster may still be running")

func checkID(id string) error {
	if !validElement(id) || len(id) > maxNameBytes/4 {
		return fmt.Errorf("%w: %.128q is not a cluster ID", ErrName, id)
	}
	return nil
}

func (c *Client) checkOtherID(other string) error {
	if other == c.ClusterID() {
		return fmt.Errorf("%w: %s is this cluster's own ID", ErrName, other)
	}
	return checkID(other)
}

// checkStopped returns ErrInUse if one of the clusters is running at the store's time now, or a cluster that has taken
// it over, directly or not. It ignores this cluster.
func (c *Client) checkStopped(ctx context.Context, now time.Time, clusters ...string) error {
	seen := map[string]bool{c.ClusterID(): true}
	for rest := slices.Clone(clusters); len(rest) > 0; rest = rest[1:] {
		id := rest[0]
		if seen[id] {
			continue
		}
		seen[id] = true
		m, err := c.readRenewedMarker(ctx, id)
		if err != nil {
			return err
		}
		if age := now.Sub(m.renewed); m.found && age < TakeOverAfter {
			return fmt.Errorf("%w: %s renewed its marker %v ago; stop it, and try again in %v",
				ErrInUse, id, age.Round(time.Second), (TakeOverAfter - age).Round(time.Second))
		}
		rest = append(rest, m.takenBy...)
	}
	return nil
}

// checkTakeOver returns the store's time if this cluster may take over another.
func (c *Client) checkTakeOver(ctx context.Context, other string) (now time.Time, err error) {
	if err := c.checkOtherID(other); err != nil {
		return now, err
	}
	if now, err = c.RenewMarker(ctx); err != nil {
		return now, err
	}
	if _, err := Stat(ctx, c, MarkerName(other)); err != nil {
		return now, fmt.Errorf("the marker of cluster %s: %w", other, err)
	}
	return now, c.checkStopped(ctx, now, other)
}

// TakeOver makes this cluster the owner of the objects that another cluster owns, so that Sweep deletes those that are
// no longer needed. The other cluster can neither write nor delete afterwards. It can be repeated after a failure.
func (c *Client) TakeOver(ctx context.Context, other string) error {
	if _, err := c.checkTakeOver(ctx, other); err != nil {
		return err
	}
	if err := c.putOnce(ctx, takenByPrefix(other)+c.ClusterID(), markerContent); err != nil {
		return err
	}
	return c.putOnce(ctx, adoptedPrefix(c.ClusterID())+other, markerContent)
}

// PlanTakeOver makes the checks of TakeOver. It returns what sweeps may then delete: the objects of the other cluster
// and of those that it has taken over, unless this cluster or a third one claims them.
func (c *Client) PlanTakeOver(ctx context.Context, other string) ([]Usage, error) {
	now, err := c.checkTakeOver(ctx, other)
	if err != nil {
		return nil, err
	}
	clusters, err := c.ownedBy(ctx, other, now)
	if err != nil {
		return nil, err
	}
	claimed := claimedSet{}
	if err := claimed.update(ctx, c, clusters); err != nil {
		return nil, err
	}
	return c.measure(ctx, clusters, claimed, countTime)
}

// DeleteManifest deletes the manifest of a backup, if this cluster owns it.
func (c *Client) DeleteManifest(ctx context.Context, name string, dryRun bool) error {
	owned, err := c.Owned(ctx)
	if err == nil && !slices.Contains(owned, ClusterOf(name)) {
		err = fmt.Errorf("%w: delete the backup there, or %s", ErrForeign, takeOverAdvice(ClusterOf(name)))
	}
	if err != nil || dryRun {
		return err
	}
	return c.delete(ctx, name)
}

func takeOverAdvice(cluster string) string {
	return "if that cluster is gone for good, give up its backups with `balsa remote take-over --force -- " + cluster + "`"
}

// UndoTakeOver returns its objects to a cluster. That is either a cluster that this one has taken over, or this cluster
// itself, if those that have taken it over have stopped.
func (c *Client) UndoTakeOver(ctx context.Context, cluster string, dryRun bool) error {
	if err := checkID(cluster); err != nil {
		return err
	}
	m, err := c.readMarker(ctx, cluster)
	if err != nil {
		return err
	}
	takers := []string{c.ClusterID()}
	switch {
	case len(m.takenBy) == 0:
		return fmt.Errorf("cluster %s has not been taken over", cluster)
	case cluster == c.ClusterID():
		takers = m.takenBy
		// Renewing the marker would keep other clusters from taking over for an hour.
		now, err := c.stamp(ctx, CheckName(cluster, 0, Random()))
		if err != nil {
			return err
		}
		if err := c.checkStopped(ctx, now, takers...); err != nil {
			return fmt.Errorf("%w, or undo the take-over on that cluster", err)
		}
	case !slices.Contains(m.takenBy, c.ClusterID()):
		return fmt.Errorf("cluster %s was taken over by cluster %s, not by this one", cluster, m.takenBy[0])
	}
	if dryRun {
		return nil
	}
	for _, taker := range takers {
		if err := c.delete(ctx, takenByPrefix(cluster)+taker); err != nil {
			return err
		}
	}
	_, err = c.RenewMarker(ctx)
	return err
}

// Inherit takes over an ID that this cluster had before a recovery, as soon as it counts as stopped. Inherit does
// nothing if that ID has been in use since the first call, because a copy of a live cluster was then recovered. It also
// leaves another cluster's take-over in place, and does not repeat one that was undone.
func (c *Client) Inherit(ctx context.Context, former string) error {
	id := c.ClusterID()
	if _, err := Stat(ctx, c, adoptedPrefix(id)+former); !errors.Is(err, ErrNotFound) {
		return err
	}
	recovery, err := Stat(ctx, c, recoveredName(id, former))
	if errors.Is(err, ErrNotFound) {
		return c.Put(ctx, recoveredName(id, former), Bytes(markerContent))
	}
	if err != nil {
		return err
	}
	m, err := c.readRenewedMarker(ctx, former)
	if err != nil {
		return err
	}
	taken := slices.ContainsFunc(m.takenBy, func(taker string) bool { return taker != id })
	if !m.found || taken || m.renewed.After(recovery.Modified) {
		return nil
	}
	if err := c.TakeOver(ctx, former); !errors.Is(err, ErrInUse) {
		return err
	}
	return nil
}

// Owned returns the IDs of the clusters whose objects this cluster may delete: its own ID, followed by those that it
// has taken over, directly or not. It leaves out a cluster that another running cluster has taken over too.
func (c *Client) Owned(ctx context.Context) ([]string, error) {
	if err := c.CheckMarker(ctx); err != nil {
		return nil, err
	}
	now, err := c.LastSeen(ctx, c.ClusterID())
	if err != nil {
		return nil, err
	}
	return c.ownedBy(ctx, c.ClusterID(), now)
}

func (c *Client) ownedBy(ctx context.Context, cluster string, now time.Time) ([]string, error) {
	owned := []string{cluster}
	for i := 0; i < len(owned); i++ {
		adopted, err := c.Names(ctx, adoptedPrefix(owned[i]))
		if err != nil {
			return nil, err
		}
		for _, other := range adopted {
			sole, err := c.soleOwner(ctx, owned[i], other, now)
			if err != nil {
				return nil, err
			}
			if sole && !slices.Contains(owned, other) {
				owned = append(owned, other)
			}
		}
	}
	return owned, nil
}

// soleOwner reports whether taker has taken over from other, and no running cluster except this one has done so.
func (c *Client) soleOwner(ctx context.Context, taker, other string, now time.Time) (bool, error) {
	m, err := c.readMarker(ctx, other)
	if err != nil || !slices.Contains(m.takenBy, taker) {
		return false, err
	}
	err = c.checkStopped(ctx, now, m.takenBy...)
	if errors.Is(err, ErrInUse) {
		return false, nil
	}
	return err == nil, err
}
