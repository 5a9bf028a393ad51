package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// confirmsAtOnce bounds the partitions that share a round trip. Each takes memory until it is confirmed.
const confirmsAtOnce = 5000

// unwrittenAnswers holds the answers for partitions that were never written, which are given without loading their
// replicas. Tools ask for all partitions, and loading would multiply their memory. T identifies a part of a request.
type unwrittenAnswers[T any] struct {
	keys  []meta.PartitionKey
	parts []T // for each key
}

func (u *unwrittenAnswers[T]) add(t *meta.Topic, p int32, part T) {
	u.keys, u.parts = append(u.keys, meta.PartitionKey{Topic: t.ID, Partition: p}), append(u.parts, part)
}

// confirm has a majority confirm that the partitions are still empty (safety rule 16), and calls answer with each
// result. It returns the parts that the replica must answer after all, because it has been loaded meanwhile.
func (u *unwrittenAnswers[T]) confirm(ctx context.Context, s *Server, answer func(T, error)) (left []T) {
	for from := 0; from < len(u.keys); from += confirmsAtOnce {
		keys := u.keys[from:min(from+confirmsAtOnce, len(u.keys))]
		for i, err := range s.node.ConfirmUnwritten(ctx, keys) {
			part := u.parts[from+i]
			switch {
			case !s.node.Unwritten(keys[i].Topic, keys[i].Partition):
				left = append(left, part)
			case err == nil:
				answer(part, nil)
			default:
				answer(part, partition.ErrNotLeader)
			}
		}
	}
	return left
}

// unwrittenOffsets answers ListOffsets. Only the latest offset must be confirmed.
type unwrittenOffsets struct {
	latest unwrittenAnswers[offsetLookup]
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
		u.latest.add(t, rp.Partition, offsetLookup{t, rp, out})
	default: // A search finds no record, which out already says.
	}
	return true
}

// answer returns the lookups that the replica must answer after all.
func (u *unwrittenOffsets) answer(ctx context.Context, s *Server) (left []offsetLookup) {
	return u.latest.confirm(ctx, s, func(l offsetLookup, err error) {
		if err == nil {
			l.out.Offset, l.out.LeaderEpoch = 0, partition.UnwrittenEpoch
		}
		l.out.ErrorCode = codeOf(err)
	})
}
