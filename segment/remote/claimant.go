package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file writes this cluster's claims on the objects of other clusters (safety rule T12).

// ClaimBackup claims the objects that a restore needs, and keeps a copy of the manifest with the name backup. It
// returns the names of the new claims, even after an error. The error is ErrNotFound if the backup has expired.
//
// A sweep deletes manifests, then reads the claims, and then deletes other objects. ClaimBackup writes the claims, and
// then looks for the manifest. If it is still there, every sweep that could delete the objects will see the claims.
func (c *Client) ClaimBackup(
	ctx context.Context, backup string, manifest []byte, objects map[string]bool,
) (written []string, err error) {
	var failed error
	wanted := byOwner(objects)
	for _, owner := range slices.Sorted(maps.Keys(wanted)) {
		content := claimContent{Objects: wanted[owner]}
		if owner == ClusterOf(backup) {
			content.Backup, content.Manifest = backup, manifest
		}
		name, err := c.addClaim(ctx, owner, content)
		if err != nil {
			failed = cmp.Or(failed, err)
			continue
		}
		written = append(written, name)
	}
	_, err = Stat(ctx, c, backup)
	return written, cmp.Or(err, failed)
}

func (c *Client) addClaim(ctx context.Context, owner string, content claimContent) (string, error) {
	m, err := c.readMarker(ctx, owner)
	if err != nil {
		return "", err
	}
	if !m.found {
		return "", fmt.Errorf("cluster %s: %w", owner, ErrNoMarker)
	}
	earlier, err := c.claimsBy(ctx, owner, c.ClusterID())
	if err != nil {
		return "", err
	}
	return c.writeClaim(ctx, owner, earlier, content)
}

// Withdraw deletes the claims that ClaimBackup has written for a restore that did not begin.
func (c *Client) Withdraw(ctx context.Context, claims []string) {
	for _, name := range claims {
		_ = c.delete(ctx, name) // otherwise the next sweep deletes it
	}
}

// ClaimedManifest returns the copy that ClaimBackup has kept, or ErrNotFound.
func (c *Client) ClaimedManifest(ctx context.Context, backup string) ([]byte, error) {
	claims, err := c.claimsBy(ctx, ClusterOf(backup), c.ClusterID())
	if err != nil {
		return nil, err
	}
	for _, k := range slices.Backward(claims) {
		if content, err := c.readClaim(ctx, k); err != nil || content.Backup == backup {
			return content.Manifest, err
		}
	}
	return nil, fmt.Errorf("%s: %w", backup, ErrNotFound)
}

// byOwner returns the sorted names for each cluster. It omits manifests, which expire regardless of claims.
func byOwner(names map[string]bool, except ...string) map[string][]string {
	groups := map[string][]string{}
	for name := range names {
		owner := ClusterOf(name)
		if !slices.Contains(except, owner) && !strings.HasPrefix(name, BackupsPrefix(owner)) {
			groups[owner] = append(groups[owner], name)
		}
	}
	for _, group := range groups {
		slices.Sort(group)
	}
	return groups
}

// publish makes this cluster's claims equal to its references. It must run after the expired manifests are deleted,
// because another cluster may restore any backup that still exists.
func (s *sweeper) publish(ctx context.Context) error {
	owners, err := s.client.Clusters(ctx)
	if err != nil {
		return err
	}
	// A cluster that was taken over keeps its own claims while it has a backup, so that the take-over can be undone.
	claimants := []string{s.clusters[0]}
	for _, other := range s.clusters[1:] {
		if !s.hasBackups[other] {
			claimants = append(claimants, other)
		}
	}
	var failed error
	wanted := byOwner(s.referenced, s.clusters[0])
	for _, owner := range owners {
		old, err := s.client.claimsBy(ctx, owner, claimants...)
		if len(old)+len(wanted[owner]) == 0 && (err == nil || errors.Is(err, ErrRefused)) {
			continue // an unrelated directory need not be readable
		}
		if err == nil {
			err = s.replaceClaims(ctx, owner, old, wanted[owner])
		}
		if err != nil {
			failed = cmp.Or(failed, fmt.Errorf("claiming the objects of cluster %s: %w", owner, err))
		}
	}
	return failed
}

// replaceClaims writes a claim on the wanted objects of one owner, and then deletes the old claims.
func (s *sweeper) replaceClaims(ctx context.Context, owner string, old []claim, wanted []string) error {
	c := s.client
	if len(wanted) > 0 {
		current, err := c.isCurrent(ctx, old, wanted)
		if err != nil {
			return err
		}
		if current {
			old = old[:len(old)-1]
		} else if m, err := c.readMarker(ctx, owner); err != nil || !m.found {
			return err // nothing is written or deleted where there is no marker
		} else if _, err := c.writeClaim(ctx, owner, old, claimContent{Objects: wanted}); err != nil {
			return err
		}
	}
	if len(old) == 0 || !s.knowsForeign {
		return nil
	}
	// The old claims were listed before this confirmation, so none of them is from a later controller's restore.
	if err := s.confirmOwner(ctx); err != nil {
		return err
	}
	for _, k := range old {
		if err := c.delete(ctx, k.Name); err != nil && !errors.Is(err, ErrLocked) {
			return err
		}
	}
	return nil
}

// isCurrent reports whether the last of the claims is this cluster's, and lists exactly the wanted objects. An earlier
// claim cannot be reused, because a deposed controller may be about to delete it.
func (c *Client) isCurrent(ctx context.Context, claims []claim, wanted []string) (bool, error) {
	if len(claims) == 0 {
		return false, nil
	}
	last := claims[len(claims)-1]
	content, err := c.readClaim(ctx, last)
	if errors.Is(err, ErrBadClaim) || AboutObject(err) {
		return false, nil
	}
	return last.claimant == c.ClusterID() && slices.Equal(content.Objects, wanted), err
}
