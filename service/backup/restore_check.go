package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file checks that a restore has its objects, and room for them.

// listTimeout is how long a plan lists objects. A request must end within about half a minute.
const listTimeout = 15 * time.Second

// checkMissing removes the partitions that a partial backup lacks from the plan, if that is allowed.
func (p *restorePlan) checkMissing(allowed bool) error {
	var missing []string
	for _, key := range p.table.keys() {
		if t := p.image.TopicByID(key.Topic); t == nil {
			return fmt.Errorf("%s: %w: it has a topic that the metadata lacks", p.manifest.Table.Object, errDamaged)
		} else if e := p.table[key]; e.Missing != "" {
			missing = append(missing, fmt.Sprintf("%s-%d (%s)", t.Name, key.Partition, e.Missing))
			text := "the whole partition: " + e.Missing
			p.missing = append(p.missing, api.BackupProblem{Topic: t.Name, Partition: key.Partition, Problem: text})
			delete(p.table, key)
		}
	}
	switch {
	case len(missing) == 0:
	case allowed:
		p.note("The backup lacks %s. A missing partition is created empty.", some(missing))
	default:
		return fmt.Errorf("backup %s is partial: it lacks %s. Choose another backup, or pass --allow-partial",
			p.manifest.ID, some(missing))
	}
	return nil
}

// checkObjects returns an error if objects are missing, unless the restore may give them up (safety rule T10).
func (pl *planner) checkObjects(ctx context.Context, p *restorePlan) error {
	p.record.FindingHoles = p.request.AllowPartial
	listCtx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	errs, err := pl.damage.findLost(listCtx, p.backupContents)
	lost := p.describeLost(errs)
	switch {
	case err != nil && listCtx.Err() != nil && ctx.Err() == nil:
		p.record.Unchecked = !p.record.FindingHoles
		p.note("The objects could not be listed within %v. The restore checks them while it runs.", listTimeout)
		if pl.damage.known().of(p.manifest) != nil {
			p.note("Warning: this backup is known to be damaged, as `balsa backup status` shows.")
		}
		return nil
	case err != nil || len(lost) == 0:
		return err
	case p.record.FindingHoles:
		p.note("The records in lost objects are given up: %s.", some(lost))
		return nil
	}
	other := "Choose another backup"
	if m := pl.earlierIntact(listCtx, p, errs); m != nil {
		other = "Try backup " + m.ID + ", which does not need them"
	}
	advice := other + ", or pass --allow-partial to restore everything else"
	return fmt.Errorf("backup %s lacks objects of %s. %s", p.manifest.ID, some(lost), advice)
}

// describeLost describes the result of findLost for each partition.
func (b backupContents) describeLost(errs map[string]error) (lost []string) {
	if len(errs) == 0 {
		return nil
	}
	uses := b.table.uses()
	for name, err := range errs {
		for _, p := range problemsOf(b.image, uses[name].partitions, err) {
			lost = append(lost, fmt.Sprintf("%s-%d (%s)", p.Topic, p.Partition, p.Problem))
		}
	}
	slices.Sort(lost)
	return lost
}

// lossAdvice says how a running restore can continue after it has found a loss. The argument selection has the flags
// that name the topic.
func lossAdvice(r *meta.Restore, selection string) string {
	return fmt.Sprintf("put the object back, or delete the topic, let this restore end, and run "+
		"`balsa backup restore --allow-partial %s %s`", selection, r.Backup)
}

// checkRoom refuses a restore that would fill a broker's disk.
func (pl *planner) checkRoom(ctx context.Context, p *restorePlan) error {
	needed := map[int32]int64{}
	for _, t := range p.topics {
		for i, brokers := range t.Topic.Partitions {
			if e := p.table[meta.PartitionKey{Topic: t.From, Partition: int32(i)}]; e != nil {
				for _, id := range brokers {
					needed[id] += e.size()
				}
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	for _, o := range methodDownload.CallAll(ctx, pl.env.node, slices.Sorted(maps.Keys(needed)), "") {
		switch size, room := needed[o.Node], o.Result.RoomBytes; {
		case room == nil:
			p.note("Broker %d needs %s, and has not reported its free space.", o.Node, humanize.Bytes(size))
		case size > *room:
			return fmt.Errorf("the restore needs %s on broker %d, which has only %s to spare before it nears "+
				"balsa.disk.min.free.bytes: free some space, or add brokers",
				humanize.Bytes(size), o.Node, humanize.Bytes(*room))
		}
	}
	return nil
}
