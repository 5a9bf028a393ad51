package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// This file reads and releases the claims on a cluster's objects (safety rule T12).

// Dependency sums up the claims of one cluster on the objects of another.
type Dependency struct {
	Claimant, Owner string
	// Objects counts an object once for each claim that lists it.
	Objects int64
	// LastSeen is when the claimant last renewed its marker, or zero if it has none.
	LastSeen time.Time
}

// claimsOn lists the claims on the objects of some clusters, in the order of their sequence numbers.
func (c *Client) claimsOn(ctx context.Context, owners ...string) (claims []claim, err error) {
	for _, owner := range owners {
		err := c.List(ctx, claimsPrefix(owner), func(o Object) error {
			claims = append(claims, parseClaim(o))
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	slices.SortFunc(claims, func(a, b claim) int {
		return cmp.Or(cmp.Compare(a.sequence, b.sequence), cmp.Compare(a.Name, b.Name))
	})
	return claims, nil
}

func (c *Client) claimsBy(ctx context.Context, owner string, claimants ...string) ([]claim, error) {
	claims, err := c.claimsOn(ctx, owner)
	return slices.DeleteFunc(claims, func(k claim) bool { return !slices.Contains(claimants, k.claimant) }), err
}

// claimedSet has the names of claimed objects, and of the claims that list them. It only grows.
type claimedSet map[string]bool

// update adds what other clusters claim of the owners' objects. It fails if it cannot read a claim.
func (set claimedSet) update(ctx context.Context, c *Client, owners []string) error {
	err := set.read(ctx, c, owners)
	if errors.Is(err, ErrNotFound) { // the claimant has just replaced a claim
		err = set.read(ctx, c, owners)
	}
	if err != nil {
		return err
	}
	return c.CheckMarker(ctx) // a directory that is not mounted has no claims
}

func (set claimedSet) read(ctx context.Context, c *Client, owners []string) error {
	claims, err := c.claimsOn(ctx, owners...)
	if err != nil {
		return err
	}
	for _, k := range claims {
		if set[k.Name] || slices.Contains(owners, k.claimant) {
			continue
		}
		content, err := c.readClaim(ctx, k)
		if errors.Is(err, ErrBadClaim) {
			return fmt.Errorf("%w; if its cluster no longer exists, run `balsa remote release -- %s`", err, k.claimant)
		}
		if err != nil {
			return err
		}
		set[k.Name] = true
		for _, name := range content.Objects {
			set[name] = true
		}
	}
	return nil
}

// Dependencies lists the claims of other clusters on the objects that this cluster owns, and the reverse.
func (c *Client) Dependencies(ctx context.Context) ([]Dependency, error) {
	owned, err := c.Owned(ctx)
	if err != nil {
		return nil, err
	}
	owners, err := c.Clusters(ctx)
	if err != nil {
		return nil, err
	}
	claims, err := c.claimsOn(ctx, owners...)
	if err != nil {
		return nil, err
	}
	return c.sumUp(ctx, slices.DeleteFunc(claims, func(k claim) bool {
		return slices.Contains(owned, k.claimant) == slices.Contains(owned, ClusterOf(k.Name))
	}))
}

func (c *Client) sumUp(ctx context.Context, claims []claim) (list []Dependency, err error) {
	counts := map[Dependency]int64{}
	for _, k := range claims {
		counts[Dependency{Claimant: k.claimant, Owner: ClusterOf(k.Name)}] += k.count
	}
	for d, count := range counts {
		d.Objects = count
		if d.LastSeen, err = c.LastSeen(ctx, d.Claimant); err != nil {
			return nil, err
		}
		list = append(list, d)
	}
	slices.SortFunc(list, func(a, b Dependency) int {
		return cmp.Or(cmp.Compare(a.Claimant, b.Claimant), cmp.Compare(a.Owner, b.Owner))
	})
	return list, nil
}

// Release deletes the claims of a cluster that has stopped on the objects that this cluster owns, and describes them.
func (c *Client) Release(ctx context.Context, claimant string, dryRun bool) ([]Dependency, error) {
	if err := c.checkOtherID(claimant); err != nil {
		return nil, err
	}
	now, err := c.RenewMarker(ctx)
	if err != nil {
		return nil, err
	}
	owned, err := c.Owned(ctx)
	if err != nil {
		return nil, err
	}
	claims, err := c.claimsOn(ctx, owned...)
	if err != nil {
		return nil, err
	}
	claims = slices.DeleteFunc(claims, func(k claim) bool { return k.claimant != claimant })
	if len(claims) == 0 {
		return nil, fmt.Errorf("cluster %s has no claim on this cluster's objects; %s", claimant, takeOverAdvice(claimant))
	}
	if err := c.checkStopped(ctx, now, claimant); err != nil {
		return nil, err
	}
	released, err := c.sumUp(ctx, claims)
	if err != nil || dryRun {
		return released, err
	}
	for _, k := range claims {
		if err := c.delete(ctx, k.Name); err != nil {
			return nil, err
		}
	}
	return released, nil
}
