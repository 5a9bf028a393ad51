package kafka

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
)

// AddPartitionsToTxn (key 24, versions 0 to 5)
//
// Clients send versions 0 to 3, for one transaction. Brokers send later versions (KIP-890), which add or only verify
// the partitions of many transactions.

func handleAddPartitionsToTxn(s *Server, r *requestContext, req *kmsg.AddPartitionsToTxnRequest, resp *kmsg.AddPartitionsToTxnResponse) {
	if req.Version >= 4 {
		if resp.ErrorCode = protocol.CoordinatorNotAvailable; s.txn != nil {
			resp.ErrorCode = 0
			resp.Transactions = make([]kmsg.AddPartitionsToTxnResponseTransaction, len(req.Transactions))
			var wg sync.WaitGroup
			slots := make(chan struct{}, 64)
			for i := range req.Transactions {
				slots <- struct{}{}
				wg.Go(func() {
					defer func() { <-slots }()
					resp.Transactions[i] = s.txn.AddTransaction(r.ctx, &req.Transactions[i])
				})
			}
			wg.Wait()
		}
		s.m.failed(resp.ErrorCode)
		return
	}
	var parts []txn.TopicPartition
	for i := range req.Topics {
		for _, p := range req.Topics[i].Partitions {
			parts = append(parts, txn.TopicPartition{Topic: req.Topics[i].Topic, Partition: p})
		}
	}
	var codes map[txn.TopicPartition]int16
	if s.txn != nil {
		codes = s.txn.AddEach(r.ctx, req.TransactionalID, txn.Identity{ID: req.ProducerID, Epoch: req.ProducerEpoch}, parts, 0)
	}
	for i := range req.Topics {
		rt := kmsg.NewAddPartitionsToTxnResponseTopic()
		rt.Topic = req.Topics[i].Topic
		for _, p := range req.Topics[i].Partitions {
			code := protocol.CoordinatorNotAvailable
			if s.txn != nil {
				code = fencedCode(codes[txn.TopicPartition{Topic: rt.Topic, Partition: p}], req.Version >= 2)
			}
			s.m.failed(code)
			rt.Partitions = append(rt.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, rt)
	}
}
