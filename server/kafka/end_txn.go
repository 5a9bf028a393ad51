package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
)

// EndTxn (key 26, versions 0 to 5)
//
// The response is sent once the decision is committed; the markers are written afterwards. From version 5 (KIP-890),
// each transaction has its own epoch, and the response carries the producer id and epoch for the next one.

func handleEndTxn(s *Server, r *requestContext, req *kmsg.EndTxnRequest, resp *kmsg.EndTxnResponse) {
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	if s.txn == nil {
		resp.ErrorCode = protocol.CoordinatorNotAvailable
	} else {
		who := txn.Identity{ID: req.ProducerID, Epoch: req.ProducerEpoch}
		next, code := s.txn.End(r.ctx, req.TransactionalID, who, req.Commit, req.Version >= 5)
		resp.ErrorCode = fencedCode(code, req.Version >= 2)
		if code == 0 && req.Version >= 5 {
			resp.ProducerID, resp.ProducerEpoch = next.ID, next.Epoch
		}
	}
	s.m.failed(resp.ErrorCode)
}
