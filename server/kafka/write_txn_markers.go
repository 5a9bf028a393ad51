package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

// WriteTxnMarkers (key 27, versions 1 to 2)
//
// Coordinators send it to partition leaders to end transactions, and tools send it to abort a hanging one. The response
// is sent once the markers are committed and applied.
//
// Deviations from Kafka: a marker that would change nothing succeeds without being written, even with transaction
// version 2, where Kafka returns INVALID_PRODUCER_EPOCH. A negative producer id or epoch is INVALID_REQUEST.

const (
	// markerTime limits the wait for a marker. Coordinators retry.
	markerTime = 15 * time.Second
	// markersAtOnce limits the markers of one request that are written concurrently. A coordinator never sends more
	// markers in a request, so a hanging marker cannot delay the others.
	markersAtOnce = 5000
)

func handleWriteTxnMarkers(s *Server, r *requestContext, req *kmsg.WriteTxnMarkersRequest, resp *kmsg.WriteTxnMarkersResponse) {
	ctx, cancel := context.WithTimeout(r.ctx, markerTime)
	defer cancel()
	img := s.image()
	var g errgroup.Group
	g.SetLimit(markersAtOnce)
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
			t := img.Topic(rt.Topic)
			for k, number := range rt.Partitions {
				op := &ot.Partitions[k]
				*op = kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: number}
				switch {
				case !knownPartition(t, number):
					op.ErrorCode = protocol.UnknownTopicOrPartition
				case m.ProducerID < 0 || m.ProducerEpoch < 0:
					op.ErrorCode = protocol.InvalidRequest
				default:
					g.Go(func() error {
						p, _, err := s.leaderOf(t, number, -1)
						if err == nil {
							err = writeMarker(ctx, p, m)
						}
						op.ErrorCode = codeOf(err)
						return nil
					})
				}
			}
		}
	}
	_ = g.Wait()
	for i := range resp.Markers {
		for j := range resp.Markers[i].Topics {
			for _, p := range resp.Markers[i].Topics[j].Partitions {
				s.m.failed(p.ErrorCode)
			}
		}
	}
}

// writeMarker appends a marker and waits for it. If ctx ends first, the marker may still be written.
func writeMarker(ctx context.Context, p *partition.Partition, m partition.Marker) error {
	deadline, _ := ctx.Deadline()
	w := p.AppendMarker(ctx, m, max(time.Until(deadline), time.Millisecond))
	select {
	case <-w.Done():
		return w.Result().Err
	case <-ctx.Done():
		return ctx.Err()
	}
}
