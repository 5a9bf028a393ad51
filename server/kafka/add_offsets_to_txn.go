package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
)

const offsetsTopic = group.Topic

// AddOffsetsToTxn (key 25, versions 0 to 4)
//
// Adds the group's partition of __consumer_offsets to the transaction. It creates that topic if needed, because some
// clients look up the group coordinator only afterwards.

func handleAddOffsetsToTxn(s *Server, r *requestContext, req *kmsg.AddOffsetsToTxnRequest, resp *kmsg.AddOffsetsToTxnResponse) {
	part, ok := s.offsetsPartition(req.Group)
	if !ok && req.Group != "" && s.txn != nil {
		_, _ = s.groups.Find(r.ctx, req.Group) // called only to create the topic, so a missing leader does not matter
		part, ok = s.offsetsPartition(req.Group)
	}
	switch {
	case req.TransactionalID == "":
		resp.ErrorCode = protocol.InvalidRequest
	case group.PlainID(req.Group) == "":
		resp.ErrorCode = protocol.InvalidGroupID
	case s.txn == nil || !ok:
		resp.ErrorCode = protocol.CoordinatorNotAvailable
	default:
		who := txn.Identity{ID: req.ProducerID, Epoch: req.ProducerEpoch}
		resp.ErrorCode = fencedCode(s.txn.Add(r.ctx, req.TransactionalID, who, []txn.TopicPartition{part}, 0), req.Version >= 2)
	}
	s.m.failed(resp.ErrorCode)
}

// offsetsPartition returns the partition that stores a group's offsets, or false if the topic does not exist yet.
func (s *Server) offsetsPartition(group string) (p txn.TopicPartition, ok bool) {
	t := s.image().Topic(offsetsTopic)
	if t == nil || len(t.Partitions) == 0 {
		return p, false
	}
	return txn.TopicPartition{Topic: offsetsTopic, Partition: coordinator.PartitionOf(group, int32(len(t.Partitions)))}, true
}
