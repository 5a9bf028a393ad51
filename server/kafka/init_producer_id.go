package kafka

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
)

// InitProducerId (key 22, versions 0 to 5)
//
// The transaction coordinator handles requests with a transactional id.
//
// Deviation from Kafka: an idempotent producer that sends its id and epoch gets the next epoch, and a new id only when
// the epochs run out. Kafka always assigns a new id.

// producerIDTime bounds the wait for a block of ids.
const producerIDTime = 10 * time.Second

func handleInitProducerID(s *Server, r *requestContext, req *kmsg.InitProducerIDRequest, resp *kmsg.InitProducerIDResponse) {
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	known := txn.None
	if req.Version >= 3 {
		known = txn.Identity{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	}
	ctx, cancel := context.WithTimeout(r.ctx, producerIDTime)
	defer cancel()
	switch {
	case req.TransactionalID != nil && *req.TransactionalID == "":
		resp.ErrorCode = protocol.InvalidRequest
	case req.TransactionalID != nil && s.txn == nil:
		resp.ErrorCode = protocol.CoordinatorNotAvailable
	case req.TransactionalID != nil:
		var who txn.Identity
		who, resp.ErrorCode = s.txn.InitProducerID(ctx, *req.TransactionalID, req.TransactionTimeoutMillis, known)
		resp.ProducerID, resp.ProducerEpoch = who.ID, who.Epoch
		resp.ErrorCode = fencedCode(resp.ErrorCode, req.Version >= 4)
	case known.ID >= 0 && known.Epoch < 0:
		resp.ErrorCode = protocol.InvalidRequest
	case known.ID >= 0 && known.Epoch < math.MaxInt16-1:
		resp.ProducerID, resp.ProducerEpoch = known.ID, known.Epoch+1
	default:
		id, err := s.ids.Take(ctx)
		if err != nil {
			// Use the same code as Kafka. Clients retry it, whereas COORDINATOR_NOT_AVAILABLE makes Java's client look
			// up the coordinator of a null transactional id.
			resp.ErrorCode = protocol.CoordinatorLoadInProgress
			s.log.Warn("no producer ids from the controller", "err", err)
			break
		}
		resp.ProducerID, resp.ProducerEpoch = id, 0
	}
	s.m.failed(resp.ErrorCode)
}

// fencedCode replaces PRODUCER_FENCED with the older INVALID_PRODUCER_EPOCH for clients that do not know it.
func fencedCode(code int16, known bool) int16 {
	if code == protocol.ProducerFenced && !known {
		return protocol.InvalidProducerEpoch
	}
	return code
}
