package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// A consumer that learns of a new epoch validates its position with OffsetForLeaderEpoch. Such requests can wait behind
// a fetch with the old epoch. Kafka would fence the fetch, but a wake does not, so the fetch may return later records.
// librdkafka then compares its new position with the response for the old one, and reports a truncation (rule E5).

// unfencedRead covers the offsets that a connection may have read with an epoch from before a wake.
type unfencedRead struct {
	epoch    int32
	from, to int64
}

// noteUnfenced records a read from a leader whose epoch is newer than the client's. A read in the current epoch shows
// that the client has completed its validation.
func (k *conn) noteUnfenced(t *meta.Topic, r *fetchResult, local *partition.Partition) {
	asked, key := r.part.currentEpoch, meta.PartitionKey{Topic: t.ID, Partition: r.part.partition}
	if r.read.Bytes == 0 || asked < 0 {
		return
	}
	if epoch, leads := local.Leading(); !leads || asked >= epoch {
		delete(k.unfenced, key)
		return
	}
	read, ok := k.unfenced[key]
	if !ok || !local.LeadsSince(read.epoch) {
		read = unfencedRead{epoch: asked, from: r.part.offset}
	}
	if k.unfenced == nil || len(k.unfenced) > maxFetchParts { // deleted topics leave their entries behind
		k.unfenced = map[meta.PartitionKey]unfencedRead{}
	}
	read.to = r.read.HighWatermark
	k.unfenced[key] = read
}

// extendOvertaken moves the end of an epoch behind the records that the connection has read beyond it. This hides no
// truncation: the reads began at or below the real end, and this broker has led the partition ever since.
func (k *conn) extendOvertaken(resp *kmsg.OffsetForLeaderEpochResponse) {
	img := k.s.image()
	for _, rt := range resp.Topics {
		t := img.Topic(rt.Topic)
		if t == nil {
			continue
		}
		for i := range rt.Partitions {
			p := &rt.Partitions[i]
			read, ok := k.unfenced[meta.PartitionKey{Topic: t.ID, Partition: p.Partition}]
			if !ok || p.ErrorCode != 0 || p.EndOffset < read.from {
				continue
			}
			if local, ok := k.s.node.Partition(t.ID, p.Partition); ok && local.LeadsSince(read.epoch) {
				p.EndOffset = max(p.EndOffset, read.to)
			}
		}
	}
}
