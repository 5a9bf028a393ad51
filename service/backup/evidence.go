package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// This file confirms that the store which gets a backup's manifest has all its objects (safety rule T13).

// checkExtents returns an error if the checkpoint or a piece is missing, or is in an object known to be corrupt.
func (e *entry) checkExtents(found inventory, known *damageRecord) error {
	for x := range e.extents() {
		if err := found.check(*x); err != nil {
			return err
		}
		if known.corrupt[x.Object] != nil {
			return fmt.Errorf("%s: %w", x.Object, errDamaged)
		}
	}
	return nil
}

// confirmUploads marks the partitions as missing whose uploads the controller does not find. The next attempt uploads
// them again.
func (a *attempt) confirmUploads(ctx context.Context) (err error) {
	a.report(api.BackupProgress{Step: "checking the objects", LeftMillis: -1})
	if a.found, err = inventoryOf(ctx, a.env.store, a.entries.objects(true)); err != nil {
		return err
	}
	known := a.damage.known()
	for key, e := range a.entries {
		if err := e.checkExtents(a.found, known); err != nil { // rule T13
			a.entries[key] = &entry{Missing: fmt.Sprintf("the controller's store lacks its upload (%v); "+
				"`balsa remote check` tests whether all brokers use the same store", err)}
			delete(a.reusable, key)
			delete(a.drafted, key)
		}
	}
	return nil
}

// lostTieredObject is an object of a tiered partition that the store lacks, or that is corrupt.
type lostTieredObject struct {
	*tiered.Object
	err error
}

// findLostTiered returns the lost tiered objects of each partition of the attempt, in the order of their offsets.
func (a *attempt) findLostTiered(ctx context.Context) (map[meta.PartitionKey][]lostTieredObject, error) {
	known, lost := a.damage.known(), map[meta.PartitionKey][]lostTieredObject{}
	for key, e := range a.entries {
		for i := range e.Tiered {
			o := &e.Tiered[i]
			x := extent{Object: o.Key(), Size: o.Size}
			err := a.found.check(x)
			// A listing shows neither corruption nor its repair.
			if err == nil && (known.corrupt[x.Object] != nil || a.unreadable[x.Object]) {
				use := &objectUse{tiered: o, extents: []*extent{&x}}
				err = a.damage.verifyObject(ctx, a.image.ClusterID, x.Object, use)
			}
			if err != nil {
				lost[key] = append(lost[key], lostTieredObject{o, err})
			}
		}
	}
	return lost, context.Cause(ctx)
}

// A backup waits for repairTimeout while the brokers upload lost objects again, and names at most maxRepairs to them.
const (
	repairTimeout = 30 * time.Second
	maxRepairs    = 100_000
)

// requestRepair asks the brokers to upload the lost tiered objects whose records they still have. It does so once for
// each backup, and reports whether it did.
func (a *attempt) requestRepair(ctx context.Context) bool {
	if len(a.lost) == 0 || a.repairRequested {
		return false
	}
	a.repairRequested = true
	a.report(api.BackupProgress{Step: "uploading lost objects again", LeftMillis: -1})
	names, share := map[string]bool{}, max(maxRepairs/len(a.lost), 1)
	for _, objects := range a.lost {
		for _, o := range objects[max(len(objects)-share, 0):] { // the newest records are local
			names[o.Key()] = true
		}
	}
	a.send(ctx, a.brokers, repairTimeout, stepRequest{Step: stepRepair, Lost: names}) // the next listing shows the result
	return true
}

// noteMissing records in the manifest what the backup lacks. A partition with lost tiered objects keeps its entry, so
// that its other records can be restored.
func (a *attempt) noteMissing(m *manifest) {
	missing, names := a.missing(), map[string]bool{}
	for key, objects := range a.lost {
		first := objects[0]
		reason := fmt.Sprintf("the tiered offsets %d to %d are missing: %v", first.From, first.To-1, first.err)
		if more := len(objects) - 1; more > 0 {
			reason += fmt.Sprintf(", and %s up to offset %d", humanize.Plural(more, "more object"), objects[more].To-1)
		}
		topic := a.image.TopicByID(key.Topic).Name
		missing = append(missing, api.MissingPartition{Topic: topic, Partition: key.Partition, Reason: reason})
		for _, o := range objects {
			names[o.Key()] = true
		}
	}
	slices.SortFunc(missing, compareMissing)
	m.MissingCount, m.Missing, m.LostObjects = len(missing), missing[:min(len(missing), maxListed)], len(names)
	if m.LostObjects != a.before.LostObjects || (a.repairRequested && m.LostObjects == 0) {
		a.damage.requestSurvey() // earlier backups share these objects
	}
}

func compareMissing(a, b api.MissingPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}
