package kafka

// UnregisterBroker (key 64, version 0)
//
// Removes a broker that is permanently down. A live broker is rejected, because it would register again immediately.
//
// Deviation from Kafka: the broker is decommissioned, so its replicas first move to other brokers. If that takes too
// long, the response is REQUEST_TIMED_OUT and the move continues. Repeating the request resumes the wait.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol"
)

// unregisterTime is below the 30 s that clients wait for a response.
const unregisterTime = 20 * time.Second

func handleUnregisterBroker(s *Server, r *requestContext, req *kmsg.UnregisterBrokerRequest, resp *kmsg.UnregisterBrokerResponse) {
	ctx, cancel := context.WithTimeout(r.waitCtx, unregisterTime)
	defer cancel()
	resp.ErrorCode, resp.ErrorMessage = adminError(s.unregister(ctx, req.BrokerID))
}

func (s *Server) unregister(ctx context.Context, id int32) error {
	if s.image().Brokers[id] == nil {
		return apiError(protocol.BrokerIDNotRegistered, fmt.Sprintf("Broker %d is not registered.", id))
	}
	if s.node.Broker(id).Alive {
		return apiError(protocol.InvalidRequest, fmt.Sprintf("Broker %d is alive. Stop it first, or decommission it.", id))
	}
	if err := s.node.Decommission(ctx, id, false); err != nil && !errors.Is(err, meta.ErrUnknownBroker) {
		return err
	}
	for s.image().Brokers[id] != nil {
		if retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return apiError(protocol.RequestTimedOut, fmt.Sprintf("Broker %d is being decommissioned: its replicas are moving to other brokers.", id))
		}
	}
	return nil
}
