package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// This file cancels the restore of one topic, on any broker. Its finished partitions already accept writes, so the
// brokers must first show that it has no new records (safety rule T18).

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
	var total heldCount
	waiting, q := map[int32]int{}, request{Action: actionCountWritten, Topic: t.ID}
	for _, o := range methodRequest.CallAll(ctx, rs.env.node, rs.env.node.LiveBrokers(), q) {
		total.add(o.Result.Written)
		for _, id := range o.Result.Waiting {
			waiting[id]++
		}
	}
	if len(total.Partitions) > 0 {
		notes = []string{"Clients can already write to it. A record that arrives during the cancellation is deleted too."}
	}
	for _, p := range t.Partitions {
		if 2*waiting[p.ID] >= len(p.Replicas) { // nothing is acknowledged until a majority has the log
			total.Partitions = append(total.Partitions, p.ID)
		}
	}
	if records := total.amount(t, "new record"); records != "" {
		// This also deletes a queue, whereas `queue delete` would wait for its leaders.
		return nil, fmt.Errorf("cancelling would delete %s that clients have written since the restore began: let the "+
			"restore finish, or end it and give these records up with `balsa topic delete -- %s`", records, t.Name)
	}
	return notes, nil
}

// countWritten counts the new records in the partitions that this broker leads, and lists its replicas without a log.
func (d *downloadTracker) countWritten(ctx context.Context, topic meta.TopicID) (a answer) {
	d.mu.Lock()
	node, epochs := d.env.node, d.epochs // without an epoch, all records count as new
	d.mu.Unlock()
	t := node.Image().TopicByID(topic)
	for i := int32(0); t != nil && int(i) < len(t.Partitions); i++ {
		key := meta.PartitionKey{Topic: topic, Partition: i}
		if node.AwaitsRestore(key) {
			a.Waiting = append(a.Waiting, i)
		} else if p, ok := node.Partition(topic, i); ok {
			if _, end, err := p.EpochEnd(ctx, epochs[key]); err == nil { // only the leader responds
				a.Written.add(heldCount{Partitions: []int32{i}, Records: p.HighWatermark() - max(end, 0)})
			}
		}
	}
	return a
}
