package kafka

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

// Produce with transactional batches (KIP-98, KIP-890)
//
// Before a transaction's first batch enters a partition, the broker calls the coordinator, once per request for all its
// partitions. Up to version 11 it verifies that the client has added the partition, and from version 12 it adds the
// partition. The reader goroutine waits for the result, so the connection's batches keep their order. As in Kafka,
// nothing else is read from the client meanwhile.

// Transactions is the part of the transaction coordinator that Produce needs.
type Transactions interface {
	// AddPartitions asks the coordinator of txnID to add partitions to the producer's transaction or, with verifyOnly,
	// to check that they belong to it. It returns a Kafka error code for each partition, at the latest when ctx ends.
	AddPartitions(ctx context.Context, txnID string, producerID int64, epoch int16, verifyOnly bool, parts map[string][]int32) map[string]map[int32]int16
}

const (
	// lastOldErrors is the last Produce version whose clients do not know TRANSACTION_ABORTABLE.
	lastOldErrors = 10
	// firstImplicit is the first Produce version that adds partitions to a transaction implicitly.
	firstImplicit = 12
)

// txnProduce holds the transactional batches of one request.
type txnProduce struct {
	id      string
	version int16
	parts   []txnPart
}

type txnPart struct {
	p     *producedPart
	batch gateway.AdmittedBatch
	guard partition.TxnGuard
	asked bool
}

// checkTransactional performs Kafka's request-level checks on transactional batches. The batches have not been
// validated yet.
func (k *conn) checkTransactional(id []byte, parts []producedPart) (code int16, message string) {
	var first record.Batch
	for i := range parts {
		b := record.Batch(parts[i].data)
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
	case k.client.Authorize("Produce", auth.Right{Operation: opWrite, Type: aTxn, Name: string(id)}) != nil:
		return protocol.TransactionalIDAuthorizationFailed, ""
	case k.s.transactions == nil:
		return protocol.InvalidTxnState, "transactions are not served"
	}
	return 0, ""
}

// maxVerifications limits the coordinator calls for one batch.
const maxVerifications = 16

// startTxn appends transactional batches. For a transaction's first batch in a partition, it first verifies the
// transaction with the coordinator.
//
// A KIP-890 client starts its next transaction as soon as the previous one is decided. The previous transaction's
// marker can therefore arrive during the verification and invalidate it, and the broker then verifies again. For older
// clients it does not verify again, because their next transaction can have the same epoch, and a late batch would
// become part of it. As in Kafka, the broker also retries for a while if the previous transaction is still completing.
func (s *Server) startTxn(ctx context.Context, c *produceCall, t *txnProduce) {
	pause, limit := s.config().AddPartitionsRetry()
	retryUntil := time.Now().Add(limit)
	for try := 1; len(t.parts) > 0; try++ {
		last := try == maxVerifications || ctx.Err() != nil
		var busy bool
		if t.parts, busy = s.tryTxn(ctx, c, t, last, time.Now().Before(retryUntil)); busy {
			_ = retry.Sleep(ctx, pause) // if ctx has ended, the next attempt is the last
		}
	}
}

// tryTxn makes one attempt and returns the batches to retry. If the argument last is set, it returns none. The result
// busy means that the previous transaction is still completing. That case is retried only if the argument patient is
// set.
func (s *Server) tryTxn(ctx context.Context, c *produceCall, t *txnProduce, last, patient bool) (again []txnPart, busy bool) {
	// Find the partitions that the transaction has not written yet.
	verifyOnly := t.version < firstImplicit
	ask := map[string][]int32{}
	producer, epoch := t.parts[0].batch.Producer()
	for i := range t.parts {
		w := &t.parts[i]
		w.asked = false
		w.guard = w.p.leader.BeginTxnVerification(producer, epoch)
		if w.p.leader.TxnOngoing(producer, epoch) {
			continue
		}
		if verifyOnly && !s.config().VerifyTransactions() {
			continue
		}
		w.asked = true
		ask[w.p.topic.found.Name] = append(ask[w.p.topic.found.Name], w.p.partition)
	}

	// Ask the coordinator about all of them at once.
	var codes map[string]map[int32]int16
	if len(ask) > 0 {
		ctx, cancel := context.WithDeadline(ctx, c.Deadline)
		codes = s.transactions.AddPartitions(ctx, t.id, producer, epoch, verifyOnly, ask)
		cancel()
	}

	// Append each batch that is verified or needs no verification.
	for i := range t.parts {
		w := &t.parts[i]
		if w.asked {
			code, answered := codes[w.p.topic.found.Name][w.p.partition]
			if !answered {
				code = protocol.CoordinatorNotAvailable
			}
			if code == protocol.ConcurrentTransactions && !verifyOnly && !last && patient {
				again = append(again, *w)
				busy = true
				continue
			}
			if code != 0 {
				w.p.code, w.p.message = txnCode(code, t.version)
				continue
			}
			if !verifyOnly && !last && w.p.leader.Voided(w.guard) {
				again = append(again, *w)
				continue
			}
		}
		w.p.pending = w.batch.Append(w.guard)
	}
	return again, busy
}

// txnCode translates a coordinator's error code for a client of the given Produce version. Every client retries
// NOT_ENOUGH_REPLICAS without refreshing its metadata.
func txnCode(code, version int16) (int16, string) {
	retry := "the partition could not be added to the transaction or verified: " + protocol.ErrorName(code)
	switch code {
	case protocol.NetworkException, protocol.RequestTimedOut, protocol.CoordinatorLoadInProgress, protocol.CoordinatorNotAvailable,
		protocol.NotCoordinator,
		protocol.OperationNotAttempted: // another partition of the request is unknown to the coordinator
		return protocol.NotEnoughReplicas, retry
	case protocol.ConcurrentTransactions:
		if version < firstImplicit {
			return protocol.NotEnoughReplicas, retry
		}
	case protocol.ProducerFenced: // Produce uses the older code, after which the client can abort and continue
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
