package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

// ListOffsets (key 2, versions 1 to 11)
//
// Leaders respond, and followers too if the request has the debugging replica ID. Each offset comes with the leader
// epoch of its record, or with the current epoch at the log end. For a consumer with read_committed, latest is the last
// stable offset, and lookups by time return only offsets below it.
//
// Deviation from Kafka: the epoch is -1 for an offset inside an object of a tiered topic that spans several epochs.

const (
	latestTimestamp          = -1
	earliestTimestamp        = -2
	maxTimestamp             = -3 // v7
	earliestLocalTimestamp   = -4 // v8
	latestTieredTimestamp    = -5 // v9
	earliestPendingTimestamp = -6 // v11
)

// The replica IDs of a request that does not come from a Kafka broker.
const (
	consumerReplicaID  = -1
	debuggingReplicaID = -2 // a tool that wants the answer of this broker's replica, even of a follower
)

// lookupsAtOnce bounds the partitions of one request that are looked up at the same time.
const lookupsAtOnce = 16

// checksAtOnce replaces lookupsAtOnce where a lookup mostly waits for a majority to confirm the leader. Concurrent
// checks of sleeping partitions share one request to each broker.
const checksAtOnce = 1024

// minListOffsetsVersion is the first version that supports each special timestamp.
var minListOffsetsVersion = map[int64]int16{
	maxTimestamp: 7, earliestLocalTimestamp: 8, latestTieredTimestamp: 9, earliestPendingTimestamp: 11,
}

// leaderOf returns the local replica of a partition if it is the leader in the client's epoch. An epoch of -1 matches
// any.
func (s *Server) leaderOf(t *meta.Topic, p, epoch int32) (*partition.Partition, int32, error) {
	// An unwritten replica is not loaded only to say that it does not lead.
	if !s.node.LeadsUnwritten(t.ID, p, -1) && s.node.Unwritten(t.ID, p) {
		return nil, -1, s.whyNotLeading(t, p)
	}
	local, ok := s.node.Partition(t.ID, p)
	if !ok {
		return nil, -1, partition.ErrNotLeader
	}
	if _, leading := local.Leading(); !leading {
		return nil, -1, s.whyNotLeading(t, p)
	}
	current, err := local.CheckEpoch(epoch)
	if err != nil {
		return nil, current, err
	}
	return local, current, nil
}

// whyNotLeading returns the error for a local replica that does not lead.
func (s *Server) whyNotLeading(t *meta.Topic, p int32) error {
	if l, ok := s.node.Leader(t.ID, p); ok && l.Node == s.node.Self() {
		return partition.ErrLeaderNotReady
	}
	return partition.ErrNotLeader
}

// knownPartition reports whether a topic has a partition.
func knownPartition(t *meta.Topic, p int32) bool {
	return t != nil && p >= 0 && int(p) < len(t.Partitions)
}

func handleListOffsets(s *Server, r *requestContext, req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) {
	timeout := s.config().RemoteListOffsetsTimeout()
	if req.TimeoutMillis > 0 {
		timeout = min(max(timeout, 30*time.Second), time.Duration(req.TimeoutMillis)*time.Millisecond)
	}
	ctx, cancel := context.WithTimeout(r.ctx, timeout)
	defer cancel()
	img := s.image()
	named := map[topicPartition]int{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			named[topicPartition{t.Topic, p.Partition}]++
		}
	}
	var g errgroup.Group
	g.SetLimit(lookupsAtOnce)
	var ends sleepingEnds
	var unwritten unwrittenOffsets
	resp.Topics = make([]kmsg.ListOffsetsResponseTopic, len(req.Topics))
	for i := range req.Topics {
		rt := &req.Topics[i]
		out := &resp.Topics[i]
		out.Topic = rt.Topic
		out.Partitions = make([]kmsg.ListOffsetsResponseTopicPartition, len(rt.Partitions))
		t := img.Topic(rt.Topic)
		for j := range rt.Partitions {
			rp, op := &rt.Partitions[j], &out.Partitions[j]
			*op = kmsg.ListOffsetsResponseTopicPartition{Partition: rp.Partition, Timestamp: -1, Offset: -1, LeaderEpoch: -1}
			switch {
			case named[topicPartition{rt.Topic, rp.Partition}] > 1:
				op.ErrorCode = protocol.InvalidRequest
			case !knownPartition(t, rp.Partition):
				op.ErrorCode = protocol.UnknownTopicOrPartition
			case req.Version < minListOffsetsVersion[rp.Timestamp] || rp.Timestamp < earliestPendingTimestamp:
				op.ErrorCode = protocol.UnsupportedVersion
			case unwritten.add(s, t, rp, op):
			case rp.Timestamp == latestTimestamp && ends.add(s, t, rp, op):
			default:
				g.Go(func() error {
					op.ErrorCode = listOffsetsCode(s.listOffset(ctx, req, t, rp, op), req.Version)
					return nil
				})
			}
		}
	}
	ends.answer(ctx, listsCommitted(req), req.Version)
	for _, l := range unwritten.answer(ctx, s) {
		g.Go(func() error {
			l.out.ErrorCode = listOffsetsCode(s.listOffset(ctx, req, l.topic, l.asked, l.out), req.Version)
			return nil
		})
	}
	_ = g.Wait()
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			s.m.failed(resp.Topics[i].Partitions[j].ErrorCode)
		}
	}
}

// listsCommitted reports whether a request sees only the offsets below the last stable offset.
func listsCommitted(req *kmsg.ListOffsetsRequest) bool {
	return req.ReplicaID == consumerReplicaID && req.IsolationLevel == 1
}

// listOffset looks up the offset of one partition, and stores it in out.
func (s *Server) listOffset(
	ctx context.Context, req *kmsg.ListOffsetsRequest, t *meta.Topic,
	rp *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition,
) error {
	p, epoch, err := s.leaderOf(t, rp.Partition, rp.CurrentLeaderEpoch)
	if errors.Is(err, partition.ErrNotLeader) && req.ReplicaID == debuggingReplicaID {
		return s.listFollowerOffset(ctx, t, rp, out)
	}
	if err != nil {
		return err
	}

	if rp.Timestamp != latestTimestamp {
		return findOffset(ctx, p, p, rp.Timestamp, listsCommitted(req), out)
	}

	// Clients start from the latest offset and never read earlier records, so a leader that has been replaced must not
	// respond (safety rule 16).
	if err := p.VerifyLeader(ctx); err != nil {
		return err
	}
	out.Offset, out.LeaderEpoch = latestOffset(p, listsCommitted(req)), epoch
	return nil
}

// listFollowerOffset is listOffset on a follower. As in Kafka, the latest offset is the end of the follower's log.
func (s *Server) listFollowerOffset(
	ctx context.Context, t *meta.Topic,
	rp *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition,
) error {
	p, isReplica := s.node.Partition(t.ID, rp.Partition)
	leader, known := s.node.Leader(t.ID, rp.Partition)
	if !isReplica || !known {
		return partition.ErrNotLeader
	}
	key := meta.PartitionKey{Topic: t.ID, Partition: rp.Partition}
	if err := checkFollowerEpoch(s.image(), key, p, rp.CurrentLeaderEpoch, leader.Epoch); err != nil {
		return err
	}
	follower, err := p.FollowerOffsets()
	if err != nil {
		return err
	}

	if rp.Timestamp != latestTimestamp {
		return findOffset(ctx, p, follower, rp.Timestamp, false, out)
	}
	out.Offset, out.LeaderEpoch = follower.LogEnd(), leader.Epoch
	return nil
}

// timeSearch finds records by their timestamps, on a leader or on a follower.
type timeSearch interface {
	OffsetForTime(ctx context.Context, ts int64) (offset, timestamp int64, epoch int32, err error)
	OffsetForMaxTime(ctx context.Context) (offset, timestamp int64, epoch int32, err error)
}

// findOffset looks up any timestamp except latestTimestamp, and stores the result in out.
func findOffset(
	ctx context.Context, p *partition.Partition, search timeSearch, timestamp int64, committed bool,
	out *kmsg.ListOffsetsResponseTopicPartition,
) (err error) {
	switch timestamp {
	case earliestTimestamp:
		out.Offset = p.LogStart()
		out.LeaderEpoch = p.EpochAt(out.Offset)
	case earliestLocalTimestamp:
		out.Offset = p.LocalStart()
		out.LeaderEpoch = p.EpochAt(out.Offset)
	case latestTieredTimestamp:
		out.Offset, out.LeaderEpoch = p.Tier().Last()
	case earliestPendingTimestamp:
		if p.Config().Tier.Enabled {
			last, _ := p.Tier().Last()
			out.Offset = max(last+1, p.LogStart())
			out.LeaderEpoch = p.EpochAt(out.Offset)
		}
	case maxTimestamp:
		out.Offset, out.Timestamp, out.LeaderEpoch, err = search.OffsetForMaxTime(ctx)
	default:
		out.Offset, out.Timestamp, out.LeaderEpoch, err = search.OffsetForTime(ctx, timestamp)
	}

	byTime := timestamp >= 0 || timestamp == maxTimestamp
	if err != nil || (byTime && committed && out.Offset >= p.LastStableOffset()) {
		out.Offset, out.Timestamp, out.LeaderEpoch = -1, -1, -1
	}
	return err
}

func listOffsetsCode(err error, version int16) int16 {
	switch {
	case !errors.Is(err, partition.ErrLeaderNotReady):
		return codeOf(err)
	case version >= 5:
		return protocol.OffsetNotAvailable
	}
	return protocol.LeaderNotAvailable
}

func latestOffset(p *partition.Partition, committed bool) int64 {
	if committed {
		return p.LastStableOffset()
	}
	return p.HighWatermark()
}

// sleepingEnds collects the sleeping partitions whose latest offset a request asks for. One request to each broker
// confirms the leaders of all of them (rule L2).
type sleepingEnds struct {
	partitions []*partition.Partition
	epochs     []int32
	answers    []*kmsg.ListOffsetsResponseTopicPartition
}

// add returns false unless this broker leads the partition and the partition sleeps.
func (e *sleepingEnds) add(
	s *Server, t *meta.Topic, rp *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition,
) bool {
	p, epoch, err := s.leaderOf(t, rp.Partition, rp.CurrentLeaderEpoch)
	if err != nil || !p.Sleep().Asleep() {
		return false
	}
	e.partitions, e.epochs, e.answers = append(e.partitions, p), append(e.epochs, epoch), append(e.answers, out)
	return true
}

func (e *sleepingEnds) answer(ctx context.Context, committed bool, version int16) {
	for i, err := range partition.VerifyLeaders(ctx, e.partitions) {
		out := e.answers[i]
		if out.ErrorCode = listOffsetsCode(err, version); err == nil {
			out.Offset, out.LeaderEpoch = latestOffset(e.partitions[i], committed), e.epochs[i]
		}
	}
}
