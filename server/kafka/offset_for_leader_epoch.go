package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

// OffsetForLeaderEpoch (key 23, versions 2 to 4)
//
// Returns the end offset of a leader epoch, with which consumers detect log truncation. Only leaders respond.

// epochTimeout limits the wait for a majority of each partition's replicas to confirm its leader.
const epochTimeout = 10 * time.Second

type epochLookup struct {
	topic *meta.Topic
	asked *kmsg.OffsetForLeaderEpochRequestTopicPartition
	out   *kmsg.OffsetForLeaderEpochResponseTopicPartition
}

func handleOffsetForLeaderEpoch(s *Server, r *requestContext, req *kmsg.OffsetForLeaderEpochRequest, resp *kmsg.OffsetForLeaderEpochResponse) {
	img := s.image()
	ctx, cancel := context.WithTimeout(r.ctx, epochTimeout)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(checksAtOnce)
	askReplica := func(l epochLookup) {
		p, _, err := s.leaderOf(l.topic, l.asked.Partition, l.asked.CurrentLeaderEpoch)
		if err != nil {
			l.out.ErrorCode = codeOf(err)
			return
		}
		g.Go(func() error {
			l.out.LeaderEpoch, l.out.EndOffset, err = p.EpochEnd(ctx, l.asked.LeaderEpoch)
			l.out.ErrorCode = codeOf(err)
			return nil
		})
	}

	var unwritten unwrittenAnswers[epochLookup]
	resp.Topics = make([]kmsg.OffsetForLeaderEpochResponseTopic, len(req.Topics))
	for i := range req.Topics {
		rt, out := &req.Topics[i], &resp.Topics[i]
		out.Topic = rt.Topic
		out.Partitions = make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, len(rt.Partitions))
		t := img.Topic(rt.Topic)
		for j := range rt.Partitions {
			rp, op := &rt.Partitions[j], &out.Partitions[j]
			*op = kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: rp.Partition, LeaderEpoch: -1, EndOffset: -1}
			switch {
			case !knownPartition(t, rp.Partition):
				op.ErrorCode = protocol.UnknownTopicOrPartition
			case s.node.LeadsUnwritten(t.ID, rp.Partition, rp.CurrentLeaderEpoch):
				unwritten.add(t, rp.Partition, epochLookup{t, rp, op})
			default:
				askReplica(epochLookup{t, rp, op})
			}
		}
	}

	// In a log that was never written, each epoch of the leadership ends at 0. All other epochs are unknown.
	for _, l := range unwritten.confirm(ctx, s, func(l epochLookup, err error) {
		epoch := l.asked.LeaderEpoch
		key := meta.PartitionKey{Topic: l.topic.ID, Partition: l.asked.Partition}
		newest := max(partition.UnwrittenEpoch, s.image().Appointment(key).Epoch)
		if err == nil && partition.UnwrittenEpoch <= epoch && epoch <= newest {
			l.out.LeaderEpoch, l.out.EndOffset = epoch, 0
		}
		l.out.ErrorCode = codeOf(err)
	}) {
		askReplica(l)
	}
	_ = g.Wait()
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			s.m.failed(resp.Topics[i].Partitions[j].ErrorCode)
		}
	}
}
