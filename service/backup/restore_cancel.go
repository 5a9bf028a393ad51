package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// This file cancels the restore of one topic, on any broker. Its finished partitions already accept writes, so the
// brokers must first show that it has no new records (safety rule T18).

// writtenCount is what one broker knows about the partitions of a topic that is being restored.
type writtenCount struct {
	Led     map[int32]int64 `json:"led"`     // the number of new records in each partition that it leads
	Waiting []int32         `json:"waiting"` // its replicas of these partitions have no log yet
}

func (rs *restorer) cancel(ctx context.Context, dryRun bool) (*api.Restore, error) {
	img, err := rs.env.node.Metadata.LatestImage(ctx)
	if err != nil {
		return nil, err
	}
	r := img.Restore
	if !r.Running() {
		return nil, errors.New("no restore is running")
	}
	var notes []string
	_, _, err = meta.Apply(img, img.Version+1, meta.AdvanceRestore{ID: r.ID, State: meta.RestoreCancelled})
	if t := img.Topic(r.Topic); t != nil && r.Created(t.ID) {
		notes, err = rs.checkUnwritten(ctx, t)
	}
	if err == nil && !dryRun {
		err = rs.advance(ctx, r, meta.RestoreCancelled)
	}
	result := rs.watch.describe(rs.env.node.Image().Restore)
	result.Notes = notes
	return result, err
}

// checkUnwritten returns an error unless the topic is known to have no new records.
func (rs *restorer) checkUnwritten(ctx context.Context, t *meta.Topic) (notes []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	led, waiting := map[int32]int64{}, map[int32]int{}
	q := request{Action: actionCountWritten, Topic: t.ID}
	for _, o := range methodRequest.CallAll(ctx, rs.env.node, rs.env.node.LiveBrokers(), q) {
		maps.Copy(led, o.Result.Written.Led)
		for _, id := range o.Result.Written.Waiting {
			waiting[id]++
		}
	}
	var total heldCount
	for _, p := range t.Partitions {
		// Nothing is acknowledged until a majority has the log.
		if n, ok := led[p.ID]; ok || 2*waiting[p.ID] >= len(p.Replicas) {
			total.add(heldCount{Partitions: []int32{p.ID}, Records: n})
		}
	}
	if records := total.amount(t, "new record"); records != "" {
		command := "topic delete " + t.Name
		if t.Queue != nil {
			command = "queue delete " + queueArguments(t.Queue)
		}
		return nil, fmt.Errorf("cancelling would delete %s that clients have written since the restore began: let the "+
			"restore finish, or end it and give these records up with `balsa %s`", records, command)
	}
	if len(led) > 0 {
		notes = []string{"Clients can already write to it. A record that arrives during the cancellation is deleted too."}
	}
	return notes, nil
}

// countWritten serves checkUnwritten on each broker.
func (d *downloadTracker) countWritten(ctx context.Context, topic meta.TopicID) writtenCount {
	node, c := d.env.node, writtenCount{Led: map[int32]int64{}}
	t := node.Image().TopicByID(topic)
	for i := int32(0); t != nil && int(i) < len(t.Partitions); i++ {
		key := meta.PartitionKey{Topic: topic, Partition: i}
		if node.AwaitsRestore(key) {
			c.Waiting = append(c.Waiting, i)
		} else if p, ok := node.Partition(topic, i); ok {
			if _, end, err := p.EpochEnd(ctx, d.restoredEpoch(key)); err == nil { // only the leader responds
				c.Led[i] = p.HighWatermark() - max(end, 0)
			}
		}
	}
	return c
}

// restoredEpoch returns the leader epoch with which a partition's log from the backup ends. It returns -1 if that
// is unknown or there is no such log, so that all records count as new.
func (d *downloadTracker) restoredEpoch(key meta.PartitionKey) int32 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if term, ok := d.terms[key]; ok {
		return int32(term + partition.RestoredTermGap)
	}
	return -1
}
