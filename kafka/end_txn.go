package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/coordinator/txn"
	"github.com/balsa-broker/balsa/protocol"
)

// EndTxn, versions 0-5. From version 5 on (KIP-890) each transaction has an epoch of its own: the answer gives the identity
// for the next. The answer comes when the decision is committed; the markers follow.

func handleEndTxn(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.EndTxnRequest)
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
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
	return resp, nil
}
