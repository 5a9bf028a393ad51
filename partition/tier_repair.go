package partition

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// The list proves that an object was stored once, but not that the present store has it. This file checks objects
// before their local copies are given up, and uploads lost ones again (rule T3). Only a new name wakes the partition.

// confirmations limits the concurrent requests of one call of confirmStored.
const confirmations = 16

// Damage returns the damage that this replica knows of, in the order of offsets. It does no I/O.
func (t *Tier) Damage() []TierDamage {
	if r := t.reader.Load(); r != nil {
		return r.Damaged(t.Objects(), t.replica.LogStart())
	}
	return nil
}

// intactEnd returns the offset up to which the list covers the local records with objects that have no known damage.
func (t *Tier) intactEnd(l *tierList) int64 {
	for _, d := range t.Damage() {
		if o := d.Object(); o.To > t.replica.LocalStart() {
			return min(o.From, l.end()) // a repair needs all records of the object
		}
	}
	return l.end()
}

// confirmStored returns nil if the store now has the objects of the local records below an offset.
func (t *Tier) confirmStored(ctx context.Context, l *tierList, below int64) error {
	reader, err := t.openReader()
	if err != nil || l.empty() {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(confirmations)
	from := t.replica.LocalStart()
	for i := tiered.Search(l.objects, from); i < len(l.objects) && max(l.objects[i].From, from) < below; i++ {
		group.Go(func() error { return reader.Confirm(ctx, &l.objects[i]) })
	}
	return group.Wait()
}

// Check downloads the objects whose names are in suspects, and records their damage. It examines all of them
// that have local records, and a limited number of the others.
func (t *Tier) Check(ctx context.Context, suspects map[string]bool) error {
	objects := t.Objects()
	if len(objects) == 0 || len(suspects) == 0 {
		return nil
	}
	reader, err := t.openReader()
	if err != nil {
		return err
	}
	for i, left := len(objects)-1, tiered.MaxDamaged; i >= 0 && left > 0; i-- {
		o := &objects[i]
		if !suspects[o.Key()] {
			continue
		}
		switch err := reader.Verify(ctx, o); {
		case err == nil:
		case !errors.Is(err, tiered.ErrDamaged):
			return err
		case o.To <= t.replica.LocalStart():
			left--
		}
	}
	return nil
}

// Repair uploads the damaged objects again whose records are local, and forgets damage that others have repaired.
// An object keeps its name if this replica can reproduce its bytes, which also repairs the backups that refer to it.
// Otherwise the leader replaces it. Calls must not overlap.
func (t *Tier) Repair(ctx context.Context, store remote.Store, cluster string) error {
	reader, err := t.openReader()
	if err != nil {
		return err
	}
	var local, evicted []TierDamage
	for _, d := range t.Damage() {
		if max(d.Object().From, t.replica.LogStart()) >= t.replica.LocalStart() {
			local = append(local, d)
		} else {
			evicted = append(evicted, d)
		}
	}
	for i := range local {
		d := &local[i]
		if err = reader.Recheck(ctx, d); errors.Is(err, tiered.ErrDamaged) {
			if err = t.uploadAgain(ctx, store, cluster, d.Object()); err == nil {
				err = reader.Recheck(ctx, d)
			}
		}
		if err != nil && !errors.Is(err, tiered.ErrDamaged) {
			return err
		}
	}
	// A loss that lasts costs one request for each call. The calls take turns through the objects.
	t.repairs++
	for i := range evicted {
		if err := reader.Recheck(ctx, &evicted[(t.repairs+i)%len(evicted)]); errors.Is(err, tiered.ErrDamaged) {
			break
		} else if err != nil {
			return err
		}
	}
	return nil
}

// uploadAgain stores the local records of a lost object, unless only another replica can do so.
func (t *Tier) uploadAgain(ctx context.Context, store remote.Store, cluster string, lost *tiered.Object) error {
	ctx, cancel := context.WithTimeout(ctx, remote.Grace/2) // as in Upload
	defer cancel()
	_, mayReplace := t.replica.Leading()
	if lost.To > t.replica.LastStableOffset() || !slices.Contains(t.Objects(), *lost) ||
		(t.differs[lost.Random] && !mayReplace) {
		return nil
	}
	origin := tiered.Origin{Cluster: cluster, Topic: t.o.TopicID, Partition: t.o.ID}
	up, err := tiered.Rebuild(ctx, t.uploadSource(), origin, lost, max(lost.From, t.replica.LogStart()))
	if err != nil {
		return err
	}
	same := up.Object == *lost
	if !same && !mayReplace {
		if t.differs == nil {
			t.differs = map[uint64]bool{}
		}
		t.differs[lost.Random] = true
		return nil
	}
	err = store.Put(ctx, up.Object.Key(), up.Body())
	if same && mayReplace && (errors.Is(err, remote.ErrLocked) || errors.Is(err, remote.ErrRefused)) { // no overwriting
		up.Object.Random, same = remote.Random(), false
		err = store.Put(ctx, up.Object.Key(), up.Body())
	}
	if err == nil && !same {
		err = t.propose(ctx, tiered.AppendList([]byte{cmdReplaced}, []tiered.Object{up.Object}))
	}
	if err == nil {
		t.logger.Warn("Uploaded lost tiered records again", "object", up.Object.Key(), "from", up.Object.From,
			"to", up.Object.To-1)
	}
	return err
}
