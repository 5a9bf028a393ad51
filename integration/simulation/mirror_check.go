//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// mirrorWatch reads both clusters during the faults, because retention and compaction may later hide a wrong record.
type mirrorWatch struct {
	stopping, done chan struct{}

	// These fields belong to the watch's goroutine until done is closed.
	compared, offsets int
	bad               []string
}

// watchedPartition holds the values that were read from one cluster, but not yet from the other.
type watchedPartition struct {
	next   [2]int64 // in the source and in the target
	values map[int64]string
}

func (p *Pair) startWatch(topics, copies []*meta.Topic, pace time.Duration) *mirrorWatch {
	w := &mirrorWatch{stopping: make(chan struct{}), done: make(chan struct{})}
	watched := map[meta.PartitionKey]*watchedPartition{}
	go func() {
		defer close(w.done)
		for len(w.bad) < maxBad {
			select {
			case <-w.stopping:
				return
			case <-time.After(pace / 2):
			}
			for i, t := range topics {
				for part := range int32(len(t.Partitions)) {
					key := meta.PartitionKey{Topic: t.ID, Partition: part}
					if watched[key] == nil {
						watched[key] = &watchedPartition{values: map[int64]string{}}
					}
					w.read(p.Source, t, part, watched[key], 0)
					w.read(p.Target, copies[i], part, watched[key], 1)
				}
			}
			w.checkOffset(p.Target, copies[1])
		}
	}()
	return w
}

func (w *mirrorWatch) stop() {
	close(w.stopping)
	<-w.done
}

// read compares the new records of one side with those of the other. After an error it reads nothing.
func (w *mirrorWatch) read(c *Cluster, t *meta.Topic, part int32, watched *watchedPartition, side int) {
	_, p, err := c.leading(t.ID, part)
	if err != nil {
		return
	}
	records, _ := readAt(p, max(watched.next[side], p.LogStart()), -1)
	for _, r := range records {
		watched.next[side] = r.Offset + 1
		other, seen := watched.values[r.Offset]
		if !seen {
			watched.values[r.Offset] = string(r.Value)
			continue
		}
		delete(watched.values, r.Offset)
		w.compared++
		if other != string(r.Value) {
			w.bad = append(w.bad,
				fmt.Sprintf("%v: the clusters differ at offset %d of %s-%d", c.Now(), r.Offset, t.Name, part))
		}
	}
}

// checkOffset checks rule M7: the target has the records below the group's copied offset.
func (w *mirrorWatch) checkOffset(c *Cluster, t *meta.Topic) {
	offset, err := c.accountsOffset(t)
	if err != nil || offset < 0 {
		return
	}
	_, leader, err := c.leading(t.ID, 0)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
	defer cancel()
	if partition.VerifyLeaders(ctx, []*partition.Partition{leader})[0] != nil {
		return
	}
	w.offsets++
	if end := leader.HighWatermark(); offset > end {
		w.bad = append(w.bad,
			fmt.Sprintf("%v: the group's offset is %d, but the copy ends at %d", c.Now(), offset, end))
	}
}

// accountsOffset returns the offset that a transactionLoad has committed, or -1.
func (c *Cluster) accountsOffset(t *meta.Topic) (int64, error) {
	b, g, down := c.coordinator(accountsID)
	if g == nil {
		return 0, errors.New("no coordinator is known")
	}
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Version, request.Group = 7, accountsID
	request.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: t.Name, Partitions: []int32{0}}}
	var response *kmsg.OffsetFetchResponse
	if !ask(b, down, func() { response = g.OffsetFetch(context.Background(), request) }) {
		return 0, errors.New("the coordinator has ended")
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return 0, err
	}
	result := response.Topics[0].Partitions[0]
	return result.Offset, kerr.ErrorForCode(result.ErrorCode)
}

// compareOffsets waits until the group has the same offset in both clusters.
func (p *Pair) compareOffsets(t *meta.Topic) error {
	return p.Target.wait(recoveryLimit, func() error {
		want, sourceErr := p.Source.accountsOffset(t)
		got, targetErr := p.Target.accountsOffset(t)
		if err := errors.Join(sourceErr, targetErr); err != nil || got == want {
			return err
		}
		return fmt.Errorf("the group's offset is %d, and %d in the source", got, want)
	})
}

// content is what a reader of committed records learns from a partition.
type content struct {
	start, end int64
	// values has the offset and the value of the last record with each key. A record without a key has its offset as
	// the key. Each cluster compacts at its own times, so the earlier records with a key may differ.
	values map[string]string
}

func readContent(p *partition.Partition) (content, error) {
	c := content{start: p.LogStart(), end: p.HighWatermark(), values: map[string]string{}}
	data, err := readBatches(p, c.start, c.end)
	if err != nil {
		return c, err
	}
	for _, batch := range data {
		err = errors.Join(err, record.ForEach(batch, record.Limits{}, func(r *record.Record) bool {
			if r.Offset >= c.start {
				key := string(r.Key)
				if r.Key == nil {
					key = fmt.Sprint(r.Offset)
				}
				c.values[key] = fmt.Sprintf("%d %d %q", r.Offset, r.Timestamp, r.Value)
			}
			return true
		}))
	}
	return c, err
}

// readBatches returns the batches in a range of offsets, except for markers and aborted batches. An open
// transaction is an error.
func readBatches(p *partition.Partition, next, end int64) (batches []record.Batch, err error) {
	for next < end {
		result, err := p.Read(partition.ReadRequest{
			Offset: next, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, MinOne: true, ReadCommitted: true,
		})
		var data []byte
		for _, r := range result.Ranges {
			chunk := make([]byte, r.Len)
			_, readErr := r.File.ReadAt(chunk, r.Pos)
			data, err = append(data, chunk...), errors.Join(err, readErr)
		}
		result.Release()
		result.Aborted = slices.Clone(result.Aborted)
		if err != nil || len(data) == 0 {
			return nil, errors.Join(err, fmt.Errorf("nothing can be read at offset %d of %d", next, end))
		}
		for len(data) > 0 {
			batch, err := record.Check(data)
			if err != nil {
				return nil, err
			}
			data, next = data[len(batch):], batch.LastOffset()+1
			// An aborted transaction lasts from its first offset to its producer's next marker.
			aborted := slices.IndexFunc(result.Aborted, func(a partition.AbortedTxn) bool {
				return a.ProducerID == batch.ProducerID() && a.FirstOffset <= batch.LastOffset()
			})
			switch {
			case batch.Control() && aborted >= 0:
				result.Aborted = slices.Delete(result.Aborted, aborted, aborted+1)
			case !batch.Control() && aborted < 0:
				batches = append(batches, batch)
			}
		}
	}
	return batches, nil
}

// compareTopic makes each replica of a copy the leader in turn, and compares its content with the source's.
func (p *Pair) compareTopic(source, copied *meta.Topic) error {
	if err := p.Target.wait(recoveryLimit, func() error { return p.Target.checkCaughtUp(copied.ID) }); err != nil {
		return fmt.Errorf("stuck: %s: %w", copied.Name, err)
	}
	for part := range int32(len(source.Partitions)) {
		for _, b := range p.Target.Brokers {
			// This waits for the log start to follow, and for a replica with a flipped bit to be rebuilt.
			err := p.Target.wait(recoveryLimit+trustPeriod, func() error {
				_, original, sourceErr := p.Source.leading(source.ID, part)
				_, replica, targetErr := p.Target.makeLead(copied.ID, part, b.ID)
				if err := errors.Join(sourceErr, targetErr); err != nil {
					return err
				}
				want, sourceErr := readContent(original)
				got, targetErr := readContent(replica)
				if err := errors.Join(sourceErr, targetErr); err != nil {
					return err
				}
				if got.start != want.start || got.end != want.end || !maps.Equal(got.values, want.values) {
					return fmt.Errorf("it has %d values from offset %d to %d, and the source has %d from %d to %d",
						len(got.values), got.start, got.end, len(want.values), want.start, want.end)
				}
				return nil
			})
			if err != nil {
				return fmt.Errorf("%s-%d on broker %d: %w", copied.Name, part, b.ID, err)
			}
		}
	}
	return nil
}

// checkWritable appends a record to each partition of a promoted topic.
func (p *Pair) checkWritable(t *meta.Topic) (err error) {
	for part := range int32(len(t.Partitions)) {
		err = errors.Join(err, p.Target.wait(recoveryLimit, func() error {
			_, leader, err := p.Target.leading(t.ID, part)
			if err != nil {
				return err
			}
			var batch record.Builder
			batch.Add(time.Now().UnixMilli(), []byte("key"), []byte("after the promotion"))
			return leader.Append(batch.Build(), -1, appendLimit).Result().Err
		}))
	}
	return err
}
