package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// markerValidity is how long a client writes without looking for the marker again.
	markerValidity = time.Minute
	// RenewInterval is how often a running cluster rewrites its marker.
	RenewInterval = 5 * time.Minute
	// TakeOverAfter is how long a marker must not have been renewed before another cluster may take over its objects.
	TakeOverAfter = time.Hour
)

// ErrInUse refuses to take over the objects of a cluster that may still be running.
var ErrInUse = errors.New("the cluster may still be running")

var errNoClusterID = errors.New("the cluster has no ID yet")

// markerContent is for people who browse the store. Balsa uses only a marker's name and modification time.
var markerContent = []byte("This directory belongs to a Balsa cluster. Do not change or delete its contents.\n")

// marker is what the store says about the owner of a cluster's objects.
type marker struct {
	found   bool
	renewed time.Time // by the store's clock
	takenBy []string
}

type markerCache struct {
	mu    sync.Mutex // guards valid
	valid time.Time  // until when the marker need not be read again
}

func (c *Client) readMarker(ctx context.Context, cluster string) (marker, error) {
	var m marker
	err := c.List(ctx, MarkerName(cluster), func(o Object) error {
		if other, ok := strings.CutPrefix(o.Name, takenByPrefix(cluster)); ok {
			m.takenBy = append(m.takenBy, other)
		} else if o.Name == MarkerName(cluster) {
			m.found, m.renewed = true, o.Modified
		}
		return nil
	})
	return m, err
}

// CheckMarker returns nil if the store has this cluster's marker, and no other cluster has taken over.
func (c *Client) CheckMarker(ctx context.Context) error {
	_, err := c.ownMarker(ctx)
	return err
}

func (c *Client) ownMarker(ctx context.Context) (marker, error) {
	id, began := c.ClusterID(), time.Now()
	if id == "" {
		return marker{}, errNoClusterID
	}
	m, err := c.readMarker(ctx, id)
	if err != nil {
		return m, err
	}
	var valid time.Time
	switch {
	case len(m.takenBy) > 0:
		err = fmt.Errorf("%w: %s", ErrTakenOver, m.takenBy[0])
	case !m.found:
		err = ErrNoMarker
	default:
		valid = began.Add(markerValidity)
	}
	c.marker.mu.Lock()
	c.marker.valid = valid
	c.marker.mu.Unlock()
	c.health.record(opMarker, 0, err)
	return m, err
}

// mayChange enforces safety rule T5 for a Put or a Delete.
func (c *Client) mayChange(ctx context.Context, name string) error {
	if err := ValidName(name); err != nil {
		return err
	}
	if !strings.HasPrefix(name, c.ClusterID()+"/") {
		return fmt.Errorf("%s: %w", name, ErrForeign)
	}
	c.marker.mu.Lock()
	valid := time.Now().Before(c.marker.valid)
	c.marker.mu.Unlock()
	if valid {
		return nil
	}
	return c.CheckMarker(ctx)
}

// CreateMarker claims the store for this cluster. A cluster does this once. Afterwards a missing marker means that the
// broker sees the wrong store, and only an operator may create the marker again.
func (c *Client) CreateMarker(ctx context.Context) error {
	id := c.ClusterID()
	if id == "" {
		return errNoClusterID
	}
	if err := c.put(ctx, MarkerName(id), Bytes(markerContent)); err != nil {
		return err
	}
	return c.CheckMarker(ctx)
}

// RenewMarker shows other clusters that this one is running. It does not create a missing marker. It returns the
// store's current time.
func (c *Client) RenewMarker(ctx context.Context) (time.Time, error) {
	if err := c.CheckMarker(ctx); err != nil {
		return time.Time{}, err
	}
	if err := c.put(ctx, MarkerName(c.ClusterID()), Bytes(markerContent)); err != nil {
		return time.Time{}, err
	}
	m, err := c.ownMarker(ctx)
	return m.renewed, err
}

// TakeOver makes this cluster the owner of another cluster's objects, so that Sweep deletes those that are no longer
// needed. The other cluster can neither write nor delete afterwards. TakeOver can be repeated after a failure.
func (c *Client) TakeOver(ctx context.Context, other string) error {
	id := c.ClusterID()
	if !validElement(other) || len(other) > maxNameBytes/4 {
		return fmt.Errorf("%w: %.128q is not a cluster ID", ErrName, other)
	}
	if other == id {
		return fmt.Errorf("%w: %s is this cluster's own ID", ErrName, other)
	}
	now, err := c.RenewMarker(ctx)
	if err != nil {
		return err
	}
	m, err := c.readMarker(ctx, other)
	if err != nil {
		return err
	}
	if !m.found {
		return fmt.Errorf("the marker of cluster %s: %w", other, ErrNotFound)
	}
	// A cluster that has taken over before must have stopped too.
	for _, owner := range append([]string{other}, m.takenBy...) {
		if owner == id {
			continue
		}
		o, err := c.readMarker(ctx, owner)
		if err != nil {
			return err
		}
		if age := now.Sub(o.renewed); o.found && age < TakeOverAfter {
			return fmt.Errorf("%w: %s renewed its marker %v ago; stop it, and try again in %v",
				ErrInUse, owner, age.Round(time.Second), (TakeOverAfter - age).Round(time.Second))
		}
	}
	if err := c.put(ctx, takenByPrefix(other)+id, Bytes(markerContent)); err != nil {
		return err
	}
	return c.put(ctx, adoptedPrefix(id)+other, Bytes(markerContent))
}

// Owned returns the IDs of the clusters whose objects this cluster may delete: its own ID, followed by those that it
// has taken over. It leaves out a cluster that another running cluster has taken over at the same time.
func (c *Client) Owned(ctx context.Context) ([]string, error) {
	own, err := c.ownMarker(ctx)
	if err != nil {
		return nil, err
	}
	id := c.ClusterID()
	var adopted []string
	err = c.List(ctx, adoptedPrefix(id), func(o Object) error {
		adopted = append(adopted, strings.TrimPrefix(o.Name, adoptedPrefix(id)))
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(adopted)
	owned := []string{id}
	for _, other := range adopted {
		sole, err := c.soleOwner(ctx, other, own.renewed)
		if err != nil {
			return nil, err
		}
		if sole {
			owned = append(owned, other)
		}
	}
	return owned, nil
}

// soleOwner reports whether this cluster has taken over from other, and every other cluster that has done so had
// stopped for TakeOverAfter at the store's time now.
func (c *Client) soleOwner(ctx context.Context, other string, now time.Time) (bool, error) {
	m, err := c.readMarker(ctx, other)
	if err != nil || !slices.Contains(m.takenBy, c.ClusterID()) {
		return false, err
	}
	for _, rival := range m.takenBy {
		if rival == c.ClusterID() {
			continue
		}
		r, err := c.readMarker(ctx, rival)
		if err != nil || (r.found && now.Sub(r.renewed) < TakeOverAfter) {
			return false, err
		}
	}
	return true, nil
}
