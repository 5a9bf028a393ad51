package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/gateway"
)

// WriteTxnMarkers (key 27, versions 1 to 2)
//
// Coordinators send it to partition leaders to end transactions, and tools send it to abort a hanging one. The response
// is sent once the markers are committed and applied.
//
// Deviations from Kafka: a marker that would change nothing succeeds without being written, even with transaction
// version 2, where Kafka returns INVALID_PRODUCER_EPOCH. A negative producer id or epoch is INVALID_REQUEST.

// markerTime limits the wait for a marker. Coordinators retry.
const markerTime = 15 * time.Second

func handleWriteTxnMarkers(
	s *Server, r *requestContext, req *kmsg.WriteTxnMarkersRequest, resp *kmsg.WriteTxnMarkersResponse,
) error {
	ctx, cancel := context.WithTimeout(r.ctx, markerTime)
	defer cancel()
	var ends []gateway.TransactionEnd
	var codes []*int16 // of the ends
	resp.Markers = make([]kmsg.WriteTxnMarkersResponseMarker, len(req.Markers))
	for i := range req.Markers {
		rm, om := &req.Markers[i], &resp.Markers[i]
		m := partition.Marker{
			ProducerID: rm.ProducerID, ProducerEpoch: rm.ProducerEpoch, Commit: rm.Committed,
			CoordinatorEpoch: rm.CoordinatorEpoch, TransactionVersion: rm.TransactionVersion,
			Client: !r.forwarded,
		}
		om.ProducerID = rm.ProducerID
		om.Topics = make([]kmsg.WriteTxnMarkersResponseMarkerTopic, len(rm.Topics))
		for j := range rm.Topics {
			rt, ot := &rm.Topics[j], &om.Topics[j]
			ot.Topic = rt.Topic
			ot.Partitions = make([]kmsg.WriteTxnMarkersResponseMarkerTopicPartition, len(rt.Partitions))
			for k, number := range rt.Partitions {
				ot.Partitions[k].Partition = number
				at := gateway.TopicPartition{Topic: rt.Topic, Partition: number}
				ends = append(ends, gateway.TransactionEnd{TopicPartition: at, Marker: m})
				codes = append(codes, &ot.Partitions[k].ErrorCode)
			}
		}
	}

	errs, refused := r.admin(req.Key(), false, nil).EndTransactions(ctx, ends, s.currentLeader)
	if refused != nil {
		return refused
	}
	for i, err := range errs {
		*codes[i], _ = adminError(err)
		s.m.failed(*codes[i])
	}
	return nil
}
