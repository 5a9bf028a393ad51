package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// Grace is the age below which the sweep keeps every object, because an upload or a backup may be about to refer to
	// it. An object that nothing refers to yet may be put into a list or a manifest only while it is younger than half
	// of Grace.
	Grace = 24 * time.Hour
	// confirmInterval is how long a sweep deletes before it confirms again that it may.
	confirmInterval = 5 * time.Second
)

// ErrYielded ends a sweep that is in the way of a restore.
var ErrYielded = errors.New("a restore is running")

// Sweep describes one run of the garbage collection.
type Sweep struct {
	// Referenced calls keep with the name of every object that a partition or a kept backup refers to, including the
	// manifests of the kept backups. clusters are the IDs whose objects are swept; the first is this cluster's. It must
	// return an error unless it has read every manifest. partitions reports whether it has also read every partition.
	// If it has not, no tiered object is deleted.
	Referenced func(ctx context.Context, clusters []string, keep func(name string)) (partitions bool, err error)
	// Spared, if not nil, calls keep with the objects of the manifests that have expired, but still exist.
	Spared func(ctx context.Context, manifests []Object, keep func(name string)) error
	// Confirm returns an error unless this broker is still the only one that may delete objects.
	Confirm func(ctx context.Context) error
	// Original means that no partition can refer to the objects of another cluster.
	Original bool
	// OnlyClaims updates this cluster's claims, and deletes nothing else.
	OnlyClaims bool
}

// Swept is the result of a sweep.
type Swept struct {
	KeptObjects, KeptBytes       int64
	DeletedObjects, DeletedBytes int64
	// ClaimedBytes is the part of KeptBytes that only other clusters need.
	ClaimedBytes int64
}

// sweeper is the state of one sweep.
type sweeper struct {
	Sweep
	client   *Client
	now      time.Time // by the store's clock
	clusters []string  // see Client.Owned

	referenced   map[string]bool
	knowsForeign bool            // referenced has every object of other clusters that this cluster needs
	hasBackups   map[string]bool // the clusters with a manifest that stays
	claimed      claimedSet
	confirmed    time.Time
	swept        Swept
}

// Sweep deletes the objects of this cluster, and of those that it has taken over, that are older than Grace, that
// nothing refers to (safety rule T4), and that no other cluster claims (T12). It also updates this cluster's own
// claims. Ages are measured with the store's clock, so a broker's clock cannot cause a deletion.
func (c *Client) Sweep(ctx context.Context, o Sweep) (_ Swept, err error) {
	s := &sweeper{Sweep: o, client: c, referenced: map[string]bool{}, hasBackups: map[string]bool{}, claimed: claimedSet{}}
	if s.now, err = c.RenewMarker(ctx); err != nil {
		return Swept{}, err
	}
	if s.clusters, err = c.ownedBy(ctx, c.ClusterID(), s.now); err != nil {
		return Swept{}, err
	}
	err = s.run(ctx)
	return s.swept, err
}

func (s *sweeper) keep(name string) { s.referenced[name] = true }

func (s *sweeper) run(ctx context.Context) (err error) {
	var partitions bool
	if partitions, err = s.Referenced(ctx, s.clusters, s.keep); err != nil {
		return fmt.Errorf("nothing was deleted: %w", err)
	}
	s.knowsForeign = partitions || s.Original
	if err := s.checkKeepsNewestBackup(ctx); err != nil {
		return err
	}
	// Manifests are deleted first, so that an interrupted sweep leaves no backup without its objects.
	if err := s.expireBackups(ctx); err != nil {
		return err
	}
	unpublished := s.publish(ctx)
	if s.OnlyClaims {
		return unpublished
	}
	// No restore can begin from the deleted backups now, so the claims are complete (see ClaimBackup). A listing can miss
	// a claim that is being replaced, so the first deletion lists them again.
	if err := s.claimed.update(ctx, s.client, s.clusters); err != nil {
		return err
	}
	s.confirmed = time.Time{}
	// Only these prefixes are swept, so that objects of a later version are left alone.
	prefixes := []func(string) string{PiecesPrefix, TopicsPrefix, checksPrefix, uploadsPrefix, renewalsPrefix}
	if !partitions {
		prefixes = []func(string) string{PiecesPrefix, checksPrefix, uploadsPrefix, renewalsPrefix}
	}
	for _, prefixOf := range prefixes {
		for _, cluster := range s.clusters {
			if err := s.sweepPrefix(ctx, prefixOf(cluster), s.countKept); err != nil {
				return err
			}
		}
	}
	return unpublished
}

// expireBackups deletes the unreferenced manifests. One that stays, for example in a locked bucket, keeps its objects.
func (s *sweeper) expireBackups(ctx context.Context) error {
	var spared []Object
	for _, cluster := range s.clusters {
		err := s.sweepPrefix(ctx, BackupsPrefix(cluster), func(o Object) {
			s.countKept(o)
			s.hasBackups[cluster] = true
			if !s.referenced[o.Name] && s.Spared != nil {
				spared = append(spared, o)
			}
		})
		if err != nil {
			return err
		}
	}
	if len(spared) > 0 {
		if err := s.Spared(ctx, spared, s.keep); err != nil {
			return err
		}
	}
	return s.client.CheckMarker(ctx) // a directory that is not mounted has no manifests
}

func (s *sweeper) countKept(o Object) {
	s.swept.KeptObjects++
	s.swept.KeptBytes += o.Size
	if s.claimed[o.Name] && !s.referenced[o.Name] {
		s.swept.ClaimedBytes += o.Size
	}
}

func (s *sweeper) needed(o Object) bool {
	return s.referenced[o.Name] || s.claimed[o.Name] || o.Modified.IsZero() || s.now.Sub(o.Modified) < Grace
}

// sweepPrefix deletes the objects with a prefix that are not needed, and calls stays for the others.
func (s *sweeper) sweepPrefix(ctx context.Context, prefix string, stays func(Object)) error {
	var batch []Object
	err := s.client.List(ctx, prefix, func(o Object) (err error) {
		if s.OnlyClaims || s.needed(o) {
			stays(o)
			return nil
		}
		batch = append(batch, o)
		if len(batch) == s.client.batchSize() {
			err = s.delete(ctx, batch, stays)
			batch = batch[:0]
		}
		return err
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return s.delete(ctx, batch, stays)
}

func (s *sweeper) delete(ctx context.Context, batch []Object, stays func(Object)) error {
	if time.Since(s.confirmed) >= confirmInterval {
		if err := s.claimed.update(ctx, s.client, s.clusters); err != nil {
			return err
		}
		if err := s.confirmOwner(ctx); err != nil {
			return err
		}
		s.confirmed = time.Now()
	}
	var unused []Object
	var names []string
	for _, o := range batch {
		if s.needed(o) {
			stays(o)
		} else {
			unused, names = append(unused, o), append(names, o.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	locked, err := s.client.deleteBatch(ctx, names)
	if err != nil {
		return err
	}
	for i, o := range unused {
		if locked[i] {
			stays(o)
			continue
		}
		s.swept.DeletedObjects++
		s.swept.DeletedBytes += o.Size
	}
	return nil
}

// confirmOwner returns an error unless this broker may still delete the objects of all of s.clusters.
func (s *sweeper) confirmOwner(ctx context.Context) error {
	owned, err := s.client.ownedBy(ctx, s.clusters[0], s.now)
	if err != nil {
		return err
	}
	for _, cluster := range s.clusters {
		if !slices.Contains(owned, cluster) {
			return fmt.Errorf("this cluster no longer manages the objects of cluster %s", cluster)
		}
	}
	if err := s.Confirm(ctx); err != nil {
		return err
	}
	return s.client.CheckMarker(ctx)
}

// checkKeepsNewestBackup fails if this cluster has backups, and the sweep would keep none of them, or not the newest.
// That one never expires, so the store has then returned a wrong list, as a directory does while it is not mounted.
func (s *sweeper) checkKeepsNewestBackup(ctx context.Context) error {
	var newest Object // the names of manifests begin with their time
	var kept bool
	err := s.client.List(ctx, BackupsPrefix(s.client.ClusterID()), func(o Object) error {
		kept = kept || s.referenced[o.Name]
		if o.Name > newest.Name {
			newest = o
		}
		return nil
	})
	switch {
	case err != nil || newest.Name == "":
		return err
	case !kept:
		return errors.New("nothing was deleted, because no backup would have been kept")
	case !s.needed(newest):
		return errors.New("nothing was deleted, because the newest backup would not have been kept")
	}
	return nil
}

func uploadsPrefix(cluster string) string { return cluster + "/" + uploadsDirectory + "/" }
