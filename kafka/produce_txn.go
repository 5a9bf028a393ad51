package kafka

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
)

// Produce with batches of a transaction (KIP-98, KIP-890).
//
// Before the first batch of a transaction enters a partition its coordinator is asked: up to Produce 11 whether the client has
// added the partition, from 12 on to add it. The reader goroutine waits for the answer, so the batches of a connection keep
// their order; nothing else of this client is read meanwhile, as in Kafka. One request asks once, for all its partitions.

// Transactions is the side of the transaction coordinators that a Produce needs.
type Transactions interface {
	// AddPartitions asks the coordinator of txnID to add partitions to its producer's transaction, or (verifyOnly) whether they
	// are part of it. It answers a Kafka error code for each, and returns when ctx ends.
	AddPartitions(ctx context.Context, txnID string, producerID int64, epoch int16, verifyOnly bool, parts map[string][]int32) map[string]map[int32]int16
}

const (
	// lastOldErrors is the last version of clients that do not know TRANSACTION_ABORTABLE.
	lastOldErrors = 10
	// firstImplicit is the first version that adds partitions to a transaction by itself.
	firstImplicit = 12
)

// txnProduce is what of one request belongs to a transaction.
type txnProduce struct {
	id      string
	version int16
	parts   []txnPart
}

type txnPart struct {
	p     *producedPart
	part  *partition.Partition
	batch record.Batch
	guard partition.TxnGuard
	asked bool
}

// checkTransactional checks what Kafka checks of a request as a whole; the batches may not be sound yet.
func (s *Server) checkTransactional(r *request, id []byte, all [][]byte) (code int16, message string) {
	var first record.Batch
	for _, b := range all {
		b := record.Batch(b)
		if len(b) < record.HeaderSize || b.Magic() != 2 || !b.Transactional() || b.Control() {
			continue
		}
		if first == nil {
			first = b
		}
		if b.ProducerID() != first.ProducerID() || b.ProducerEpoch() != first.ProducerEpoch() {
			return protocol.InvalidProducerIDMapping, "transactional batches of more than one producer"
		}
	}
	switch {
	case first == nil:
		return 0, ""
	case id == nil:
		return protocol.TransactionalIDAuthorizationFailed, "transactional batches without a transactional id"
	case s.guard.Checks(r.identity) && !s.guard.Check(r.identity, "Produce", opWrite, aTxn, string(id)):
		return protocol.TransactionalIDAuthorizationFailed, ""
	case s.transactions == nil:
		return protocol.InvalidTxnState, "transactions are not served"
	}
	return 0, ""
}

// maxVerifications bounds how often one batch is asked about.
const maxVerifications = 16

// startTxn appends the batches of a transaction, after the coordinator was asked where they begin it. A client of KIP-890
// goes on as soon as the end of its last transaction is decided, so that one's marker may come in between: it voids what was
// asked, and the coordinator is asked again. (Before KIP-890 the next transaction can have the same epoch: a late batch
// would get into it, so there a void verification is the end of it.) While the last transaction is still being ended the
// coordinator is asked again for a while, as Kafka does: the client could do no better.
func (s *Server) startTxn(ctx context.Context, c *produceCall, t *txnProduce) {
	pause, limit := s.config().AddPartitionsRetry()
	patience := time.Now().Add(limit)
	for try := 1; len(t.parts) > 0; try++ {
		last := try == maxVerifications || ctx.Err() != nil
		var busy bool
		if t.parts, busy = s.tryTxn(ctx, c, t, last, time.Now().Before(patience)); busy {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
	}
}

// tryTxn returns the parts that are to be asked about again; none the last time. busy: some because the transaction before is
// still being ended, which is waited for only while patient.
func (s *Server) tryTxn(ctx context.Context, c *produceCall, t *txnProduce, last, patient bool) (again []txnPart, busy bool) {
	verifyOnly := t.version < firstImplicit
	ask := map[string][]int32{}
	producer, epoch := t.parts[0].batch.ProducerID(), t.parts[0].batch.ProducerEpoch()
	for i := range t.parts {
		w := &t.parts[i]
		w.asked, w.guard = false, w.part.BeginTxnVerification(producer, epoch)
		if w.part.TxnOngoing(producer, epoch) {
			continue
		}
		if verifyOnly && !s.config().VerifyTransactions() {
			continue
		}
		w.asked = true
		ask[w.p.topic.Name] = append(ask[w.p.topic.Name], w.p.partition)
	}
	var codes map[string]map[int32]int16
	if len(ask) > 0 {
		ctx, cancel := context.WithDeadline(ctx, c.deadline)
		codes = s.transactions.AddPartitions(ctx, t.id, producer, epoch, verifyOnly, ask)
		cancel()
	}
	for i := range t.parts {
		w := &t.parts[i]
		if w.asked {
			code, answered := codes[w.p.topic.Name][w.p.partition]
			if !answered {
				code = protocol.CoordinatorNotAvailable
			}
			if code == protocol.ConcurrentTransactions && !verifyOnly && !last && patient {
				again, busy = append(again, *w), true
				continue
			}
			if code != 0 {
				w.p.code, w.p.message = txnCode(code, t.version)
				continue
			}
			if !verifyOnly && !last && w.part.Voided(w.guard) {
				again = append(again, *w)
				continue
			}
		}
		w.p.pending = w.part.AppendFrom(c.sender, w.batch, c.acks, w.guard, max(time.Until(c.deadline), time.Millisecond))
	}
	return again, busy
}

// txnCode is what a client of that Produce version is told when the coordinator answered code. NOT_ENOUGH_REPLICAS makes
// every client try again, without asking for metadata first.
func txnCode(code, version int16) (int16, string) {
	retry := "the partition could not be added to the transaction or verified: " + protocol.ErrorName(code)
	switch code {
	case protocol.NetworkException, protocol.RequestTimedOut, protocol.CoordinatorLoadInProgress, protocol.CoordinatorNotAvailable,
		protocol.NotCoordinator,
		protocol.OperationNotAttempted: // another partition of the request is not known to the coordinator, or no more
		return protocol.NotEnoughReplicas, retry
	case protocol.ConcurrentTransactions:
		if version < firstImplicit {
			return protocol.NotEnoughReplicas, retry
		}
	case protocol.ProducerFenced: // Produce knows the milder one: abort and go on
		return protocol.InvalidProducerEpoch, ""
	case protocol.TransactionAbortable:
		if version <= lastOldErrors {
			return protocol.InvalidTxnState, "the partition is not part of the transaction"
		}
	case protocol.ClusterAuthorizationFailed:
		return protocol.InvalidTxnState, ""
	}
	return code, ""
}
