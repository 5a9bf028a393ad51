package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

// WriteTxnMarkers, versions 1-2: ends transactions in partitions. Coordinators send it to the leaders, and administration
// tools to abort a transaction that hangs. The answer comes when the markers are committed and applied.
//
// Deviations from Kafka: a marker that would change nothing is answered without being written again, also with transaction
// version 2, where Kafka answers INVALID_PRODUCER_EPOCH. A marker of a producer id or epoch below 0: INVALID_REQUEST.

const (
	// markerTime bounds the wait for a marker; coordinators come again.
	markerTime = 15 * time.Second
	// markersAtOnce bounds the markers of one request that are under way. It is what a coordinator sends at most: those that hang
	// keep no other from its turn.
	markersAtOnce = 5000
)

func handleWriteTxnMarkers(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.WriteTxnMarkersRequest)
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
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
			t := img.Topics[rt.Topic]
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
	return resp, nil
}

// writeMarker waits for the marker, or for ctx, which leaves open whether one that is under way will be written.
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
