package txn

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol"
)

// markerSender sends markers to the partition leaders, batched by broker. It retries each marker until the marker is
// written or its topic is deleted. If this broker stops being the coordinator, the next coordinator writes the
// remaining markers. mu guards the fields below it.
type markerSender struct {
	c *Coordinator

	mu     sync.Mutex
	queues map[int32]*markerQueue // by broker; noLeader holds the markers that wait for a retry
	count  int                    // markers that are queued or in flight
	late   int                    // queued or in-flight markers whose first attempt failed

	stopped bool // no new goroutines may start
}

type markerQueue struct {
	items []marker
	busy  int
}

// marker is the commit or abort marker of one transaction in one partition.
type marker struct {
	e    *ending
	p    TopicPartition
	late bool // its partition had no leader, or the write failed
}

const (
	noLeader = -1
	// maxMarkers limits the markers in a request, and maxMarkerRequests the concurrent requests to one broker.
	maxMarkers        = 5000
	maxMarkerRequests = 4
	// markerTimeout is the timeout of a request, and markerPause the pause before a retry.
	markerTimeout = 10 * time.Second
	markerPause   = 50 * time.Millisecond
)

func newSender(c *Coordinator) *markerSender {
	return &markerSender{c: c, queues: map[int32]*markerQueue{}}
}

// stop prevents new work. Work in progress ends with the coordinator's context.
func (s *markerSender) stop() {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
}

// add queues the markers of a prepared transaction.
func (s *markerSender) add(e *ending) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.left == 0 {
		s.completeLocked(e)
		return
	}
	s.count += e.left
	for _, p := range e.txn.Partitions {
		s.routeLocked(marker{e: e, p: p})
	}
}

// routeLocked puts a marker into the queue of its partition's leader.
func (s *markerSender) routeLocked(m marker) {
	img := s.c.node.Image()
	node := int32(noLeader)
	switch t := img.Topic(m.p.Topic); {
	case !partitionExists(img, m.p):
		if img.Version >= m.e.txn.Seen { // the topic was deleted, so it needs no marker
			s.doneLocked(m)
			return
		}
	default:
		if l, ok := s.c.node.Leader(t.ID, m.p.Partition); ok {
			node = l.Node
		}
	}
	s.enqueueLocked(node, m)
}

func (s *markerSender) enqueueLocked(node int32, m marker) {
	q := s.queues[node]
	if q == nil {
		q = &markerQueue{}
		s.queues[node] = q
	}
	if node == noLeader && !m.late {
		m.late = true
		s.late++
	}
	q.items = append(q.items, m)
	if !s.stopped && (q.busy == 0 || node != noLeader && q.busy < maxMarkerRequests) {
		q.busy++
		s.c.wg.Go(func() { s.drain(node, q) })
	}
}

// drain sends a queue's markers until it is empty.
func (s *markerSender) drain(node int32, q *markerQueue) {
	for {
		if node == noLeader && retry.Sleep(s.c.ctx, markerPause) != nil {
			return
		}
		s.mu.Lock()
		n := min(len(q.items), maxMarkers)
		items := q.items[:n:n]
		if q.items = q.items[n:]; n == 0 || s.c.ctx.Err() != nil {
			if q.busy--; q.busy == 0 && len(q.items) == 0 {
				delete(s.queues, node)
			}
			s.mu.Unlock()
			return
		}
		live := make([]marker, 0, n)
		for _, m := range items {
			switch {
			case m.e.lead.Context().Err() != nil:
				s.dropLocked(m)
			case node == noLeader:
				s.routeLocked(m)
			default:
				live = append(live, m)
			}
		}
		s.mu.Unlock()
		if len(live) > 0 {
			s.send(node, live)
		}
	}
}

// send writes markers to one broker.
func (s *markerSender) send(node int32, ms []marker) {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = 2
	for i, m := range ms {
		if i == 0 || m.e != ms[i-1].e {
			rm := kmsg.NewWriteTxnMarkersRequestMarker()
			rm.ProducerID, rm.ProducerEpoch = m.e.txn.Producer.ID, m.e.txn.Producer.Epoch
			rm.Committed, rm.CoordinatorEpoch = m.e.txn.Committed(), m.e.lead.Epoch()
			rm.TransactionVersion = int8(m.e.txn.Version)
			req.Markers = append(req.Markers, rm)
		}
		rm := &req.Markers[len(req.Markers)-1]
		if k := len(rm.Topics); k == 0 || rm.Topics[k-1].Topic != m.p.Topic {
			rm.Topics = append(rm.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: m.p.Topic})
		}
		t := &rm.Topics[len(rm.Topics)-1]
		t.Partitions = append(t.Partitions, m.p.Partition)
	}
	ctx, cancel := context.WithTimeout(s.c.ctx, markerTimeout)
	kresp, err := s.c.node.Forward(ctx, node, req)
	cancel()
	type key struct {
		producer int64
		p        TopicPartition
	}
	codes := map[key]int16{}
	if resp, ok := kresp.(*kmsg.WriteTxnMarkersResponse); ok && err == nil {
		for i := range resp.Markers {
			rm := &resp.Markers[i]
			for j := range rm.Topics {
				for _, p := range rm.Topics[j].Partitions {
					codes[key{rm.ProducerID, TopicPartition{rm.Topics[j].Topic, p.Partition}}] = p.ErrorCode
				}
			}
		}
	} else if s.c.ctx.Err() == nil {
		s.c.log.Debug("Writing transaction markers", "peer", node, "markers", len(ms), "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range ms {
		code, answered := codes[key{m.e.txn.Producer.ID, m.p}]
		switch {
		case answered && code == 0:
			s.doneLocked(m)
		case answered && code == protocol.InvalidProducerEpoch:
			// The partition has seen a later epoch of this producer, so the transaction has already ended there.
			s.c.log.Warn("A partition has ended a transaction before its coordinator", "transactional_id", m.e.txn.ID,
				"topic", m.p.Topic, "partition", m.p.Partition, "producer_id", m.e.txn.Producer.ID, "epoch", m.e.txn.Producer.Epoch)
			s.doneLocked(m)
		default:
			// Retry. The partition's leader has moved or is missing. With TRANSACTION_COORDINATOR_FENCED, this broker
			// is about to stop being the coordinator.
			s.enqueueLocked(noLeader, m)
		}
	}
}

func (s *markerSender) dropLocked(m marker) {
	if s.count--; m.late {
		s.late--
	}
}

func (s *markerSender) doneLocked(m marker) {
	s.dropLocked(m)
	if m.e.left--; m.e.left == 0 {
		s.completeLocked(m.e)
	}
}

// completeLocked completes a transaction whose markers are all written, in the background.
func (s *markerSender) completeLocked(e *ending) {
	close(e.marked)
	if !s.stopped {
		s.c.wg.Go(e.complete)
	}
}

// Pending returns the number of unwritten markers, and how many of them have failed at least once.
func (c *Coordinator) Pending() (all, late int) {
	if !c.started() {
		return 0, 0
	}
	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	return c.sender.count, c.sender.late
}
