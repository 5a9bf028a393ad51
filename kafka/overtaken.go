package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

// A consumer that learns of a new epoch validates its position with OffsetForLeaderEpoch. That request can wait behind
// a fetch with the old epoch. Kafka would fence the fetch, but a wake does not, so the fetch may return later records.
// librdkafka then compares its new position with the response for the old one, and reports a truncation (rule E5).

// noteUnfenced records a read that has returned records although its leader epoch is outdated.
func (k *conn) noteUnfenced(t *meta.Topic, r *fetchResult, local *partition.Partition) {
	if r.read.Bytes == 0 || r.part.currentEpoch < 0 {
		return
	}
	if epoch, leads := local.Leading(); leads && epoch == r.part.currentEpoch {
		return
	}
	if k.unfenced == nil {
		k.unfenced = map[fetchKey]int64{}
	}
	k.unfenced[fetchKey{name: t.Name, partition: r.part.partition}] = r.read.HighWatermark
}

// fenceOvertaken replaces each end offset that the connection's last fetch may have passed with a retriable error. It
// does so only once, so the next attempt still detects a real truncation.
func (k *conn) fenceOvertaken(resp *kmsg.OffsetForLeaderEpochResponse) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			key := fetchKey{name: t.Topic, partition: p.Partition}
			if reached, ok := k.unfenced[key]; ok && p.ErrorCode == 0 && p.EndOffset < reached {
				delete(k.unfenced, key)
				p.ErrorCode, p.LeaderEpoch, p.EndOffset = protocol.FencedLeaderEpoch, -1, -1
				k.s.m.failed(p.ErrorCode)
			}
		}
	}
}
