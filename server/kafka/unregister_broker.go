package kafka

// UnregisterBroker (key 64, version 0)
//
// Removes a broker that is permanently down. A live broker is rejected, because it would register again immediately.
//
// Deviation from Kafka: the broker is decommissioned, so its replicas first move to other brokers. If that takes too
// long, the response is REQUEST_TIMED_OUT and the move continues. Repeating the request resumes the wait.

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// unregisterTime is below the 30 s that clients wait for a response.
const unregisterTime = 20 * time.Second

func handleUnregisterBroker(
	s *Server, r *requestContext, req *kmsg.UnregisterBrokerRequest, resp *kmsg.UnregisterBrokerResponse,
) {
	ctx, cancel := context.WithTimeout(r.waitCtx, unregisterTime)
	defer cancel()
	err := r.admin(req.Key(), false, nil).UnregisterBroker(ctx, req.BrokerID)
	resp.ErrorCode, resp.ErrorMessage = s.changeError(err)
}
