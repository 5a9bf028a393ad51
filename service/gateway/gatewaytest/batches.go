package gatewaytest

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/balsa-broker/balsa/cluster/clock"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/gateway"
)

// completeBatches fills in the missing options for a broker that has no replicas, and whose queues are always ready.
func completeBatches(o *gateway.BatchOptions) {
	if o.Replica == nil {
		o.Replica = func(meta.TopicID, int32) (*partition.Partition, bool) { return nil, false }
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.QueueTime == nil {
		o.QueueTime = func() clock.TimeRange { return clock.TimeRange{Latest: o.Now(), Known: true} }
	}
	if o.PrepareQueue == nil {
		o.PrepareQueue = func(meta.PartitionKey) <-chan bool { return nil }
	}
	if o.ExpectAdmission == nil {
		o.ExpectAdmission = func(meta.PartitionKey) bool { return true }
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}
