package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	// markerValidity is how long a client writes without looking for the marker again.
	markerValidity = time.Minute
	// RenewInterval is how often a running cluster rewrites its marker.
	RenewInterval = 5 * time.Minute
)

var errNoClusterID = errors.New("the cluster has no ID yet")

// markerContent is for people who browse the store. Balsa uses only a marker's name and modification time.
var markerContent = []byte("This directory belongs to a Balsa cluster. Do not change or delete its contents.\n")

// marker is what the store says about the owner of a cluster's objects.
type marker struct {
	found   bool
	renewed time.Time // by the store's clock
	takenBy []string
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
	c.markerValid.Store(&valid)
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
	return c.CheckCachedMarker(ctx)
}

// CheckCachedMarker is like CheckMarker, but trusts a success for a minute.
func (c *Client) CheckCachedMarker(ctx context.Context) error {
	if until := c.markerValid.Load(); until != nil && time.Now().Before(*until) {
		return nil
	}
	return c.CheckMarker(ctx)
}

// CreateMarker lets this cluster write to the store. A cluster does this once. Afterwards a missing marker means that
// the broker sees the wrong store, and only an operator may create the marker again.
func (c *Client) CreateMarker(ctx context.Context) error {
	id := c.ClusterID()
	if id == "" {
		return errNoClusterID
	}
	if err := c.putOnce(ctx, MarkerName(id), markerContent); err != nil {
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
	err := c.put(ctx, MarkerName(c.ClusterID()), Bytes(markerContent))
	if errors.Is(err, ErrLocked) {
		return c.stamp(ctx, fmt.Sprintf("%s%016x", renewalsPrefix(c.ClusterID()), Random()))
	}
	if err != nil {
		return time.Time{}, err
	}
	m, err := c.ownMarker(ctx)
	return m.renewed, err
}

// stamp writes a new object, and returns its time by the store's clock.
func (c *Client) stamp(ctx context.Context, name string) (time.Time, error) {
	if err := c.putOnce(ctx, name, markerContent); err != nil {
		return time.Time{}, err
	}
	o, err := Stat(ctx, c, name)
	return o.Modified, err
}

// readRenewedMarker is like readMarker, but also finds the renewals of a locked marker.
func (c *Client) readRenewedMarker(ctx context.Context, cluster string) (marker, error) {
	m, err := c.readMarker(ctx, cluster)
	if err != nil {
		return m, err
	}
	err = c.List(ctx, renewalsPrefix(cluster), func(o Object) error {
		if o.Modified.After(m.renewed) {
			m.renewed = o.Modified
		}
		return nil
	})
	return m, err
}

// LastSeen returns the store's time at which a cluster last renewed its marker, or zero if it never has.
func (c *Client) LastSeen(ctx context.Context, cluster string) (time.Time, error) {
	seen, err := c.readRenewedMarker(ctx, cluster)
	return seen.renewed, err
}
