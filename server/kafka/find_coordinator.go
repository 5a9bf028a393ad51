package kafka

// FindCoordinator (key 10, versions 0 to 6)
//
// Returns the coordinator of a group (type 0, including share groups) or a transactional id (type 1); from version 4,
// for several keys. The first request creates the internal topic. If the key's partition has no live leader, the broker
// waits up to coordinatorWait and then returns COORDINATOR_NOT_AVAILABLE.
//
// Deviation from Kafka: there is no share coordinator (type 2), which only Kafka's brokers look up. That type is
// INVALID_REQUEST.

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// Types of keys.
const (
	coordinatorOfGroup = 0
	coordinatorOfTxn   = 1
	coordinatorOfShare = 2 // only Kafka's own brokers ask for it
)

// coordinatorWait limits the wait for a coordinator; a failover usually takes less time. Waiting is better than
// returning an error, after which the client backs off and may ask the dead broker next. Some clients abandon their
// group after two such failures in a row.
const coordinatorWait = 500 * time.Millisecond

func handleFindCoordinator(s *Server, r *requestContext, req *kmsg.FindCoordinatorRequest, resp *kmsg.FindCoordinatorResponse) {
	wait, cancel := context.WithTimeout(r.ctx, coordinatorWait) // for all keys together, even during a stop
	defer cancel()
	if req.Version < 4 {
		c := s.findCoordinator(r, wait, req.CoordinatorType, req.CoordinatorKey)
		resp.ErrorCode, resp.ErrorMessage, resp.NodeID, resp.Host, resp.Port = c.ErrorCode, c.ErrorMessage, c.NodeID, c.Host, c.Port
		return
	}
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, s.findCoordinator(r, wait, req.CoordinatorType, key))
	}
}

// findCoordinator looks up the coordinator of one key, and retries until the context `wait` ends.
func (s *Server) findCoordinator(r *requestContext, wait context.Context, kind int8, key string) kmsg.FindCoordinatorResponseCoordinator {
	for pause := 5 * time.Millisecond; ; pause += pause / 4 {
		out := s.lookForCoordinator(r, kind, key)
		if out.ErrorCode != protocol.CoordinatorNotAvailable || retry.Sleep(wait, pause) != nil {
			s.m.failed(out.ErrorCode)
			return out
		}
	}
}

func (s *Server) lookForCoordinator(r *requestContext, kind int8, key string) kmsg.FindCoordinatorResponseCoordinator {
	out := kmsg.NewFindCoordinatorResponseCoordinator()
	out.Key, out.NodeID, out.Port = key, -1, -1
	refuse := func(code int16, message string) kmsg.FindCoordinatorResponseCoordinator {
		out.ErrorCode, out.ErrorMessage = code, &message
		return out
	}
	find := map[int8]func(context.Context, string) (int32, error){
		coordinatorOfGroup: s.groups.Find,
		coordinatorOfTxn:   s.findTxn,
	}[kind]
	if find == nil {
		return refuse(protocol.InvalidRequest, fmt.Sprintf("There are no coordinators of type %d.", kind))
	}
	node, err := find(r.ctx, key)
	if err != nil {
		return refuse(coordinator.Code(err), "The coordinator is not available.")
	}
	img := s.image()
	b := img.Brokers[node]
	if b == nil || !s.alive(img, node) {
		return refuse(protocol.CoordinatorNotAvailable, "The coordinator is not available.")
	}
	e, ok := endpointOf(b, r.listener)
	if !ok {
		return refuse(protocol.CoordinatorNotAvailable, "The coordinator does not have the listener that this client connected to.")
	}
	e = e.seenFrom(r.view)
	out.NodeID, out.Host, out.Port = e.id, e.host, e.port
	return out
}

func (s *Server) findTxn(ctx context.Context, id string) (int32, error) {
	if s.txn == nil {
		return -1, coordinator.ErrNotAvailable
	}
	return s.txn.Find(ctx, id)
}
