package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// confirmsAtOnce bounds the partitions that share a round trip. Each takes memory until it is confirmed.
const confirmsAtOnce = 5000

// unwrittenOffsets answers ListOffsets for the partitions that were never written, without loading their replicas.
// Tools ask for all partitions, and loading would multiply their memory.
type unwrittenOffsets struct {
	keys    []meta.PartitionKey // of the partitions whose latest offset is asked for
	lookups []offsetLookup      // for each key
}

type offsetLookup struct {
	topic *meta.Topic
	asked *kmsg.ListOffsetsRequestTopicPartition
	out   *kmsg.ListOffsetsResponseTopicPartition
}

// add returns false unless this broker leads the partition, and its replica is neither written nor loaded.
func (u *unwrittenOffsets) add(
	s *Server, t *meta.Topic, rp *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition,
) bool {
	if rp.Timestamp == earliestPendingTimestamp || !s.node.LeadsUnwritten(t.ID, rp.Partition, rp.CurrentLeaderEpoch) {
		return false
	}
	switch rp.Timestamp {
	case earliestTimestamp, earliestLocalTimestamp:
		out.Offset, out.LeaderEpoch = 0, partition.UnwrittenEpoch
	case latestTimestamp:
		u.keys = append(u.keys, meta.PartitionKey{Topic: t.ID, Partition: rp.Partition})
		u.lookups = append(u.lookups, offsetLookup{t, rp, out})
	default: // A search finds no record, which out already says.
	}
	return true
}

// answer has a majority confirm that the partitions are still empty (safety rule 16). It returns the lookups that the
// replica must answer after all, because it has been loaded meanwhile.
func (u *unwrittenOffsets) answer(ctx context.Context, s *Server) (left []offsetLookup) {
	for from := 0; from < len(u.keys); from += confirmsAtOnce {
		keys := u.keys[from:min(from+confirmsAtOnce, len(u.keys))]
		for i, err := range s.node.ConfirmUnwritten(ctx, keys) {
			l := u.lookups[from+i]
			switch {
			case !s.node.Unwritten(keys[i].Topic, keys[i].Partition):
				left = append(left, l)
			case err == nil:
				l.out.Offset, l.out.LeaderEpoch = 0, partition.UnwrittenEpoch
			default:
				l.out.ErrorCode = codeOf(partition.ErrNotLeader)
			}
		}
	}
	return left
}
