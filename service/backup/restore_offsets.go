package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// This file brings back the groups' offsets for a topic that is restored alone, and rewinds those that are beyond the
// end of a shortened log (safety rule T17). Until it has done so, the coordinators make consumers wait.

const parallelCommits = 16

// offsetCommit asks the coordinator of a group to commit offsets for the topic of the running restore.
type offsetCommit struct {
	Version uint64                 `json:"version"` // of the metadata that has the topic
	Topic   meta.TopicID           `json:"topic"`
	Group   []byte                 `json:"group"` // not a string, because JSON would replace invalid UTF-8
	Offsets []group.RestoredOffset `json:"offsets"`
}

// planOffsets decides whether the offsets are restored. Offsets for a copy would add lag to the original's groups.
func (p *restorePlan) planOffsets() {
	switch {
	case p.image.Topic(group.Topic) == nil:
	case p.begin.Only == nil: // a whole cluster gets the log of the offsets
		p.offsets = p.request.AllowPartial
	case p.renames():
		p.note("Groups have no offsets for the new name. A restore under the original name brings them back.")
	default:
		p.offsets = true
		p.note("Consumer groups continue from their offsets in the backup. Share groups start as in a new topic.")
	}
	if p.request.AllowPartial && p.offsets {
		p.note("A group that is beyond the end of a restored partition is set back to that end. A group whose offsets " +
			"are lost starts according to its auto.offset.reset.")
	}
}

// shortenedLogs returns the end offset of each partition that the backup lacks, or whose last records are lost.
func shortenedLogs(img *meta.Image, t table) (ends map[meta.PartitionKey]int64, topics map[meta.TopicID]bool) {
	ends, topics = map[meta.PartitionKey]int64{}, map[meta.TopicID]bool{}
	for key, e := range t {
		if e.Missing != "" {
			ends[key], topics[key.Topic] = 0, true
		}
	}
	for n := range recordOf(img, img.Restore.ID).Holes {
		if h, key, _ := readHole(img, n); h.End != nil { // an invalid record stops the downloads
			ends[key], topics[key.Topic] = *h.End, true
		}
	}
	return ends, topics
}

// restoreOffsets commits the offsets from the backup. It can be repeated after a failure.
func (rs *restorer) restoreOffsets(ctx context.Context, img *meta.Image) error {
	r := img.Restore
	b, err := rs.env.catalog.openContents(ctx, r)
	if err != nil {
		return err
	}
	var lost []api.BackupProblem
	ends, shortened := shortenedLogs(img, b.table)
	log := b.image.Topic(group.Topic)
	read := func(x extent) ([]byte, error) { return rs.readOrConfirmLoss(ctx, r, x) }
	for i := range int32(len(log.Partitions)) {
		state, damage, err := replayGroups(b.table[meta.PartitionKey{Topic: log.ID, Partition: i}], read)
		if err != nil {
			return err
		}
		if damage != "" && r.Topic != "" { // a whole cluster has listed this loss already
			text := "the offsets of its groups may be missing or older: " + damage
			lost = append(lost, api.BackupProblem{Topic: group.Topic, Partition: i, Problem: text})
		}
		for _, producer := range b.manifest.Committing {
			state.EndTxn(producer, 0, damage == "")
		}
		for id, t := range r.Topics() {
			if r.Topic == "" && !shortened[id] {
				continue
			}
			groups := ownGroups(img, state.OffsetsOf(b.image.TopicByID(t.From)))
			if err := rs.commitOffsets(ctx, img, id, t, ends, groups); err != nil {
				return err
			}
		}
	}
	rs.logLosses(lost)
	done := meta.Parameter{ParameterKey: meta.PendingOffsetsKey(r.ID)}
	return rs.env.changeParameters(ctx, recordOf(img, r.ID).with(r.ID, lost...), done)
}

// replayGroups replays a partition of __consumer_offsets, whose entry may be nil. It skips lost parts, and describes
// the first in the result damage.
func replayGroups(e *entry, read func(extent) ([]byte, error)) (_ *group.State, damage string, _ error) {
	state := group.NewState()
	if e == nil {
		return state, "", nil
	}
	damage = e.Missing
	for _, p := range e.parts() {
		content, err := read(p.extent)
		switch {
		case isLoss(err):
			damage, err = cmp.Or(damage, err.Error()), nil
		case err != nil:
		case p.First == 0:
			_, snapshot, readErr := partition.ReadCheckpoint(content)
			err = cmp.Or(readErr, state.Restore(snapshot))
		default:
			err = segment.ParseFrames(p.First, content, func(at segment.Entry, frame []byte) error {
				if at.Type != segment.Batch || at.Index <= e.Base {
					return nil
				}
				return coordinator.ReplayBatch(state, frame)
			})
		}
		if err != nil {
			return nil, "", err
		}
	}
	return state, damage, nil
}

func (rs *restorer) commitOffsets(
	ctx context.Context, img *meta.Image, id meta.TopicID, t *meta.RestoredTopic,
	ends map[meta.PartitionKey]int64, groups map[string][]group.RestoredOffset,
) error {
	commits, ctx := errgroup.WithContext(ctx)
	commits.SetLimit(parallelCommits)
	for name, offsets := range groups {
		offsets = slices.DeleteFunc(offsets, func(o group.RestoredOffset) bool { return int(o.Partition) >= len(t.Voters) })
		for i, o := range offsets {
			end, short := ends[meta.PartitionKey{Topic: t.From, Partition: o.Partition}]
			if short || len(t.Voters[o.Partition]) == 0 {
				offsets[i].Offset, offsets[i].Rewind = min(o.Offset, end), img.Restore.Topic == ""
			}
		}
		q := request{Action: actionCommit, Commit: offsetCommit{img.Version, id, []byte(name), offsets}}
		commits.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, rs.env.timeout(callTimeout))
			defer cancel()
			node, err := rs.groups.Find(ctx, name)
			if err == nil {
				_, err = methodRequest.Call(ctx, rs.env.node, node, q)
			}
			if err != nil {
				return fmt.Errorf("committing the offsets of group %.100q: %w", name, err)
			}
			return nil
		})
	}
	return commits.Wait()
}

func (rs *restorer) serveCommit(ctx context.Context, c offsetCommit) error {
	if err := rs.env.node.Metadata.AwaitVersion(ctx, c.Version); err != nil {
		return err
	}
	t := rs.env.node.Image().TopicByID(c.Topic)
	if t == nil {
		return nil // the restore is cancelled
	}
	return rs.groups.CommitRestored(ctx, string(c.Group), t, c.Offsets)
}
