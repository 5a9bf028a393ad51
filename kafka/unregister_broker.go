package kafka

// UnregisterBroker (key 64, version 0)
//
// Forgets a broker that is gone for good. Kafka leaves partitions with replicas that no broker has; here the broker is
// decommissioned: its replicas go to others first, which may take longer than a client waits. REQUEST_TIMED_OUT says that it goes on,
// and the same request again waits on. A broker that is alive is not unregistered: it would come back at once.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
)

// unregisterTime is below the 30 s that clients wait for an answer.
const unregisterTime = 20 * time.Second

func handleUnregisterBroker(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.UnregisterBrokerRequest)
	resp := req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
	ctx, cancel := context.WithTimeout(r.calm, unregisterTime)
	defer cancel()
	resp.ErrorCode, resp.ErrorMessage = adminError(s.unregister(ctx, req.BrokerID))
	return resp, nil
}

func (s *Server) unregister(ctx context.Context, id int32) error {
	if s.image().Brokers[id] == nil {
		return refusal(protocol.BrokerIDNotRegistered, fmt.Sprintf("Broker %d is not registered.", id))
	}
	if s.node.Alive(id) {
		return refusal(protocol.InvalidRequest, fmt.Sprintf("Broker %d is alive. Stop it first, or decommission it.", id))
	}
	if err := s.node.Decommission(ctx, id, false); err != nil && !errors.Is(err, meta.ErrUnknownBroker) {
		return err
	}
	for s.image().Brokers[id] != nil {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return refusal(protocol.RequestTimedOut, fmt.Sprintf("Broker %d is being decommissioned: its replicas go to other brokers.", id))
		}
	}
	return nil
}
