//go:build linux

package simulation

import (
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote"
)

// topicConfigs returns the settings of the load's topic. A tiered topic keeps no uploaded segment, so that consumers
// that seek back, and replicas that are rebuilt, depend on the bucket.
func (p *Plan) topicConfigs() map[string]string {
	if p.Bucket == nil {
		return nil
	}
	return map[string]string{
		"remote.storage.enable": "true", "local.retention.bytes": "1",
		"segment.ms": fmt.Sprint(3 * p.Pace.Milliseconds()),
	}
}

// awaitDownload reads as a fetch does. If the records are being downloaded, it waits for them until answerLimit.
func awaitDownload(p *partition.Partition, r partition.ReadRequest) (partition.ReadResult, error) {
	for deadline := time.Now().Add(answerLimit); ; {
		changed := p.Changed()
		res, err := p.Read(r)
		if err != nil || !res.Downloading {
			return res, err
		}
		select {
		case <-changed:
		case <-time.After(time.Until(deadline)):
			return res, nil
		}
	}
}

// StoreReport counts what a simulation has left in the bucket.
type StoreReport struct {
	Uploaded int   // tiered objects in the bucket before the final sweep
	Tiered   int   // objects in the lists of the load's partitions
	Evicted  int64 // offsets that the leaders have only in the bucket
	Swept    int64 // objects that the final sweep has deleted
}

// checkStore runs after all faults have ended. The leaders must upload every closed segment, and a sweep must spare
// what the last backup needs. Load.Verify then shows that it has also spared every record.
func (l *Load) checkStore() (r StoreReport, err error) {
	err = l.c.wait(recoveryLimit, func() error {
		r = StoreReport{}
		for part := range int32(len(l.Topic.Partitions)) {
			_, p, err := l.c.leading(l.Topic.ID, part)
			if err != nil {
				return err
			}
			status := p.Tier().Status()
			if status.PendingBytes > 0 || len(status.Damaged) > 0 {
				return fmt.Errorf("stuck: partition %d is not tiered: %+v", part, status)
			}
			r.Tiered += status.Objects
			r.Evicted += max(p.LocalStart()-p.LogStart(), 0)
		}
		return nil
	})
	if err != nil {
		return r, err
	}
	r.Uploaded = len(l.c.o.Bucket.Objects(remote.TopicsPrefix(l.c.any().ClusterID())))
	swept, err := l.c.SweepAndVerify()
	r.Swept = swept.DeletedObjects
	return r, err
}
