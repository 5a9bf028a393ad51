package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

// DescribeProducers (key 61, version 0; KIP-664)
//
// Lists a partition's producers and the start offsets of their open transactions. As in Kafka, any replica responds,
// because tools query all replicas on a broker. A duplicate partition gets INVALID_REQUEST.

func handleDescribeProducers(s *Server, _ *requestContext, req *kmsg.DescribeProducersRequest, resp *kmsg.DescribeProducersResponse) {
	img := s.image()
	asked := seen[topicPartition]{}
	resp.Topics = make([]kmsg.DescribeProducersResponseTopic, len(req.Topics))
	for i := range req.Topics {
		rt, out := &req.Topics[i], &resp.Topics[i]
		out.Topic = rt.Topic
		out.Partitions = make([]kmsg.DescribeProducersResponseTopicPartition, len(rt.Partitions))
		t := img.Topic(rt.Topic)
		for j, number := range rt.Partitions {
			op := &out.Partitions[j]
			*op = kmsg.DescribeProducersResponseTopicPartition{Partition: number}
			switch {
			case !knownPartition(t, number):
				op.ErrorCode = protocol.UnknownTopicOrPartition
			case asked.again(topicPartition{rt.Topic, number}):
				op.ErrorCode = protocol.InvalidRequest
			}
			if op.ErrorCode != 0 {
				s.m.failed(op.ErrorCode)
				continue
			}
			err := partition.ErrNotLeader       // the error if this broker has no replica
			if s.node.Unwritten(t.ID, number) { // It has no producers, and need not be loaded.
				err = nil
			} else if p, ok := s.node.Partition(t.ID, number); ok {
				states, serr := p.Producers()
				err = serr
				for _, st := range states {
					op.ActiveProducers = append(op.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
						ProducerID: st.ID, ProducerEpoch: int32(st.Epoch), LastSequence: st.LastSequence, LastTimestamp: st.LastTimestamp,
						CoordinatorEpoch: st.CoordinatorEpoch, CurrentTxnStartOffset: st.TxnStart,
					})
				}
			}
			if err != nil {
				message := err.Error()
				op.ErrorCode, op.ErrorMessage = codeOf(err), &message
			}
			s.m.failed(op.ErrorCode)
		}
	}
}
