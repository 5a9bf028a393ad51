package txn

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator"
)

const (
	// addRetryTime is how long AddPartitions retries to reach a coordinator, and addRetryPause is the pause between
	// attempts.
	addRetryTime  = 2 * time.Second
	addRetryPause = 20 * time.Millisecond
	// Limits on forwarded requests: their timeout, the transactions in each, and the concurrent requests to one broker.
	addTimeout     = 5 * time.Second
	maxAddBatch    = 500
	maxAddRequests = 16
)

// AddPartitions asks the coordinator of txnID, local or remote, to add the partitions to the producer's transaction,
// starting one if needed. With verifyOnly, it only checks that they belong to the transaction. It returns a Kafka error
// code for each partition, at the latest when ctx ends.
func (c *Coordinator) AddPartitions(
	ctx context.Context, txnID string, producerID int64, epoch int16, verifyOnly bool, parts map[string][]int32,
) map[string]map[int32]int16 {
	t := kmsg.NewAddPartitionsToTxnRequestTransaction()
	t.TransactionalID, t.ProducerID, t.ProducerEpoch, t.VerifyOnly = txnID, producerID, epoch, verifyOnly
	out := make(map[string]map[int32]int16, len(parts))
	for topic, ps := range parts {
		t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: topic, Partitions: ps})
		out[topic] = make(map[int32]int16, len(ps))
	}
	retryCtx, cancel := context.WithTimeout(ctx, addRetryTime)
	defer cancel()
	for {
		resp, code := c.ask(retryCtx, &t)
		again := transient(code)
		for topic, ps := range parts {
			for _, p := range ps {
				out[topic][p] = code
			}
		}
		if resp != nil {
			for i := range resp.Topics {
				for _, p := range resp.Topics[i].Partitions {
					if codes := out[resp.Topics[i].Topic]; codes != nil {
						codes[p.Partition] = p.ErrorCode
						again = again || transient(p.ErrorCode)
					}
				}
			}
		}
		if !again || retry.Sleep(retryCtx, addRetryPause) != nil {
			return out
		}
	}
}

// transient reports whether code means that the coordinator has moved or is not ready yet.
func transient(code int16) bool {
	return code == protocol.NotCoordinator || code == protocol.CoordinatorNotAvailable || code == protocol.CoordinatorLoadInProgress
}

// ask sends one transaction to its coordinator. The returned code applies to the partitions that the response omits.
func (c *Coordinator) ask(ctx context.Context, t *kmsg.AddPartitionsToTxnRequestTransaction) (*kmsg.AddPartitionsToTxnResponseTransaction, int16) {
	if !c.started() {
		return nil, protocol.CoordinatorNotAvailable
	}
	node, err := c.logs.Find(ctx, t.TransactionalID)
	if err != nil {
		return nil, coordinator.Code(err)
	}
	if node == c.node.Self() {
		r := c.AddTransaction(ctx, t)
		return &r, protocol.UnknownServerError
	}
	a := &addRequest{txn: t, done: make(chan struct{})}
	c.adds.put(c, node, a)
	select {
	case <-a.done:
		return a.answer, a.code
	case <-ctx.Done():
		return nil, protocol.CoordinatorNotAvailable
	}
}

// AddTransaction handles one transaction of an AddPartitionsToTxn request of version 4 or later on this broker.
func (c *Coordinator) AddTransaction(ctx context.Context, t *kmsg.AddPartitionsToTxnRequestTransaction) kmsg.AddPartitionsToTxnResponseTransaction {
	var parts []TopicPartition
	for i := range t.Topics {
		for _, p := range t.Topics[i].Partitions {
			parts = append(parts, TopicPartition{t.Topics[i].Topic, p})
		}
	}
	who := Identity{t.ProducerID, t.ProducerEpoch}
	var codes map[TopicPartition]int16
	if t.VerifyOnly {
		codes = c.Verify(ctx, t.TransactionalID, who, parts)
	} else {
		codes = c.AddEach(ctx, t.TransactionalID, who, parts, 2)
	}
	out := kmsg.NewAddPartitionsToTxnResponseTransaction()
	out.TransactionalID = t.TransactionalID
	for i := range t.Topics {
		rt := kmsg.NewAddPartitionsToTxnResponseTransactionTopic()
		rt.Topic = t.Topics[i].Topic
		for _, p := range t.Topics[i].Partitions {
			rp := kmsg.NewAddPartitionsToTxnResponseTransactionTopicPartition()
			rp.Partition, rp.ErrorCode = p, codes[TopicPartition{rt.Topic, p}]
			rt.Partitions = append(rt.Partitions, rp)
		}
		out.Topics = append(out.Topics, rt)
	}
	return out
}

// AddEach is like Add, but returns a code for each partition. If one partition does not exist, none is added, and the
// others get OPERATION_NOT_ATTEMPTED.
func (c *Coordinator) AddEach(ctx context.Context, id string, who Identity, parts []TopicPartition, version int16) map[TopicPartition]int16 {
	codes := make(map[TopicPartition]int16, len(parts))
	code := int16(0)
	for _, p := range parts {
		if c.started() && !partitionExists(c.node.Image(), p) {
			codes[p], code = protocol.UnknownTopicOrPartition, protocol.OperationNotAttempted
		}
	}
	if code == 0 {
		code = c.Add(ctx, id, who, parts, version)
	}
	for _, p := range parts {
		if codes[p] == 0 {
			codes[p] = code
		}
	}
	return codes
}

// addBatcher batches AddPartitionsToTxn requests by broker while earlier ones are in flight. mu guards the queues.
type addBatcher struct {
	mu     sync.Mutex
	queues map[int32]*addQueue
}

type addQueue struct {
	waiting []*addRequest
	busy    int
}

type addRequest struct {
	txn    *kmsg.AddPartitionsToTxnRequestTransaction
	answer *kmsg.AddPartitionsToTxnResponseTransaction
	code   int16
	done   chan struct{} // closed when answer and code are set
}

func (s *addBatcher) put(c *Coordinator, node int32, a *addRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queues == nil {
		s.queues = map[int32]*addQueue{}
	}
	q := s.queues[node]
	if q == nil {
		q = &addQueue{}
		s.queues[node] = q
	}
	q.waiting = append(q.waiting, a)
	if q.busy < maxAddRequests {
		q.busy++
		go s.drain(c, node, q)
	}
}

// drain sends batches to a broker until its queue is empty.
func (s *addBatcher) drain(c *Coordinator, node int32, q *addQueue) {
	for {
		s.mu.Lock()
		batch, rest := map[string]*addRequest{}, []*addRequest{}
		for _, a := range q.waiting {
			// The response identifies transactions by id, so an id may occur only once per batch.
			if id := a.txn.TransactionalID; len(batch) < maxAddBatch && batch[id] == nil {
				batch[id] = a
			} else {
				rest = append(rest, a)
			}
		}
		if q.waiting = rest; len(batch) == 0 {
			if q.busy--; q.busy == 0 {
				delete(s.queues, node)
			}
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		s.send(c, node, batch)
	}
}

func (s *addBatcher) send(c *Coordinator, node int32, batch map[string]*addRequest) {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version = 5
	for _, a := range batch {
		req.Transactions = append(req.Transactions, *a.txn)
	}
	ctx, cancel := context.WithTimeout(c.ctx, addTimeout)
	defer cancel()
	kresp, err := c.node.Forward(ctx, node, req)
	code := protocol.CoordinatorNotAvailable
	if resp, ok := kresp.(*kmsg.AddPartitionsToTxnResponse); ok && err == nil {
		if code = resp.ErrorCode; code == 0 {
			code = protocol.UnknownServerError
		}
		for i := range resp.Transactions {
			if a := batch[resp.Transactions[i].TransactionalID]; a != nil {
				a.answer = &resp.Transactions[i]
			}
		}
	} else if c.ctx.Err() == nil {
		c.log.Debug("Asking a transaction coordinator", "peer", node, "transactions", len(batch), "err", err)
	}
	for _, a := range batch {
		a.code = code
		close(a.done)
	}
}
