package kafka

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol"
)

// A sick or isolated broker cannot complete a request that needs the controller, but any other broker could. It
// therefore ends such a request in a way that makes the client try elsewhere (safety rule 24).

// outdatedPoll is how often a request that waits for the controller checks whether this broker is outdated.
const outdatedPoll = 250 * time.Millisecond

// dispatchOrRedirect is Server.dispatch for a client's connection, which it may close. Only the writer calls it.
func (k *conn) dispatchOrRedirect(r *request, req kmsg.Request) (kmsg.Response, error) {
	switch {
	case k.listener == LocalListener:
	case changesMetadata(req):
		return k.dispatchChange(r, req)
	case mayNeedController(req):
		resp, cancelled, err := k.dispatchUntil(k.s.node.Outdated, r, req)
		if cancelled && req.Key() == protocol.InitProducerID {
			k.stopReading() // Clients retry on the same connection for as long as it is open.
		}
		return resp, err
	}
	return k.s.dispatch(r.h, &r.requestContext, req)
}

// dispatchUntil serves a request, and cancels it if a condition holds meanwhile. It reports whether it did.
func (k *conn) dispatchUntil(holds func() bool, r *request, req kmsg.Request) (kmsg.Response, bool, error) {
	ctx, stop := retry.CancelWhen(r.ctx, outdatedPoll, holds)
	r.ctx = ctx
	resp, err := k.s.dispatch(r.h, &r.requestContext, req)
	return resp, stop(), err
}

// dispatchChange serves a request that changes the metadata, unless the client should send it to another broker.
func (k *conn) dispatchChange(r *request, req kmsg.Request) (kmsg.Response, error) {
	refusal := notController(req) // built first, because authorization removes entries from the request
	if !k.s.othersCanChange() {
		began := time.Now()
		resp, cancelled, err := k.dispatchUntil(k.s.othersCanChange, r, req)
		if !cancelled {
			if time.Since(began) >= outdatedGrace && k.s.node.Outdated() {
				k.stopReading()
			}
			return resp, err
		}
	}
	if refusal == nil {
		k.abort()
	} else {
		k.stopReading()
	}
	return refusal, nil
}

// othersCanChange reports whether this broker is outdated while most brokers are alive. With fewer, there may be no
// controller anywhere, and a change is better off waiting for one.
func (s *Server) othersCanChange() bool {
	if !s.node.Outdated() {
		return false
	}
	brokers, alive := s.image().Brokers, 0
	for id := range brokers {
		if s.node.Broker(id).Alive {
			alive++
		}
	}
	return alive > len(brokers)/2
}

// mayNeedController reports whether any broker can serve a request, but may first have to create a topic or allocate
// producer IDs. Such a request gets a retriable error if it is cancelled.
func mayNeedController(req kmsg.Request) bool {
	if start, ok := req.(*kmsg.InitProducerIDRequest); ok {
		return start.TransactionalID == nil
	}
	key := kmsg.Key(req.Key())
	return key == kmsg.Metadata || key == kmsg.FindCoordinator
}

// changesMetadata reports whether a request is a change that a client may send to another broker instead.
func changesMetadata(req kmsg.Request) bool {
	switch req := req.(type) {
	case *kmsg.CreateTopicsRequest, *kmsg.DeleteTopicsRequest, *kmsg.CreatePartitionsRequest,
		*kmsg.AlterPartitionAssignmentsRequest, *kmsg.UpdateFeaturesRequest, *kmsg.AlterUserSCRAMCredentialsRequest,
		*kmsg.CreateACLsRequest, *kmsg.DeleteACLsRequest, *kmsg.AlterClientQuotasRequest, *kmsg.ElectLeadersRequest,
		*kmsg.UnregisterBrokerRequest:
		return true
	case *kmsg.AlterConfigsRequest:
		return !slices.ContainsFunc(req.Resources, func(r kmsg.AlterConfigsRequestResource) bool {
			return namesBroker(r.ResourceType, r.ResourceName)
		})
	case *kmsg.IncrementalAlterConfigsRequest:
		return !slices.ContainsFunc(req.Resources, func(r kmsg.IncrementalAlterConfigsRequestResource) bool {
			return namesBroker(r.ResourceType, r.ResourceName)
		})
	}
	return false
}

// namesBroker reports whether a resource belongs to one broker. Clients send its changes only to that broker.
func namesBroker(kind kmsg.ConfigResourceType, name string) bool {
	return name != "" && (kind == kmsg.ConfigResourceTypeBroker || kind == kmsg.ConfigResourceTypeBrokerLogger)
}

// notController returns a response that makes a client look for the controller again. It returns nil for requests that
// clients repeat only after a disconnect.
func notController(req kmsg.Request) kmsg.Response {
	code, message := protocol.NotController, new("This broker is sick or cut off from the controller. Use another one.")
	switch req := req.(type) {
	case *kmsg.CreateTopicsRequest:
		resp := kmsg.NewPtrCreateTopicsResponse()
		for _, t := range req.Topics {
			rt := kmsg.NewCreateTopicsResponseTopic()
			rt.Topic, rt.ErrorCode, rt.ErrorMessage = t.Topic, code, message
			resp.Topics = append(resp.Topics, rt)
		}
		return resp
	case *kmsg.DeleteTopicsRequest:
		resp := kmsg.NewPtrDeleteTopicsResponse()
		rt := kmsg.DeleteTopicsResponseTopic{ErrorCode: code, ErrorMessage: message}
		for _, name := range req.TopicNames {
			rt.Topic = &name
			resp.Topics = append(resp.Topics, rt)
		}
		for _, t := range req.Topics {
			rt.Topic, rt.TopicID = t.Topic, t.TopicID
			resp.Topics = append(resp.Topics, rt)
		}
		return resp
	case *kmsg.CreatePartitionsRequest:
		resp := kmsg.NewPtrCreatePartitionsResponse()
		for _, t := range req.Topics {
			rt := kmsg.CreatePartitionsResponseTopic{Topic: t.Topic, ErrorCode: code, ErrorMessage: message}
			resp.Topics = append(resp.Topics, rt)
		}
		return resp
	case *kmsg.AlterPartitionAssignmentsRequest:
		return &kmsg.AlterPartitionAssignmentsResponse{ErrorCode: code, ErrorMessage: message}
	case *kmsg.UpdateFeaturesRequest:
		return &kmsg.UpdateFeaturesResponse{ErrorCode: code, ErrorMessage: message}
	}
	return nil
}
