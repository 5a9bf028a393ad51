package txn

import (
	"math"

	"github.com/balsa-broker/balsa/protocol"
)

// Each decision function takes the state of an id (nil if unknown) and returns the next state or a Kafka error code.
// They are pure, so tests can try every interleaving. They follow Apache Kafka 4's coordinator, and comments mark where
// they are stricter.

// decision is the result of a decision function. The field next is the state to log, or nil. The client gets the error
// in the field code, or the identity in the field answer if code is 0.
type decision struct {
	next   *Txn
	code   int16
	answer Identity
	// needID asks the caller to repeat the decision with an unused producer id.
	needID bool
	// wait means that the previous transaction is still completing. The client gets the error code only if the
	// completion takes too long.
	wait bool
}

func refuse(code int16) decision { return decision{code: code, answer: None} }

func busy() decision {
	return decision{code: protocol.ConcurrentTransactions, answer: None, wait: true}
}

// step returns a copy of t with a new status, for the next record.
func (t *Txn) step(status Status, now int64) *Txn {
	next := *t
	next.Status, next.Updated, next.PrevProducerID = status, max(now, t.Updated), t.Producer.ID
	return &next
}

// decideInit handles InitProducerId. The argument known is the identity that the producer sent, or None. The argument
// fresh is an unused producer id, or -1. If an open transaction must be aborted first, the decision logs PrepareAbort
// and has the code CONCURRENT_TRANSACTIONS.
func decideInit(t *Txn, id string, timeoutMillis int32, known Identity, fresh, now int64) decision {
	if t == nil {
		if fresh < 0 {
			return decision{needID: true}
		}
		next := &Txn{
			ID: id, Producer: Identity{fresh, 0}, LastEpoch: -1, Status: Empty, PrevProducerID: -1, NextProducerID: -1,
			TimeoutMillis: timeoutMillis, Started: -1, Updated: now,
		}
		return decision{next: next, answer: next.Producer}
	}
	// When a producer id runs out of epochs, it is replaced. A producer that missed that response still sends the
	// previous id.
	rotated := known.ID == t.PrevProducerID && known.Epoch >= lastEpoch
	if known != None && known.ID != t.Producer.ID && !rotated {
		return refuse(protocol.ProducerFenced)
	}
	owner := known == t.Producer
	again := known != None && !owner && t.LastEpoch >= 0 && known.Epoch == t.LastEpoch
	switch t.Status {
	case PrepareCommit, PrepareAbort:
		return busy()
	case Ongoing:
		// Stricter than Kafka, which skips the epoch check here and so lets a fenced producer abort its successor's
		// transaction.
		if known != None && !owner {
			return refuse(protocol.ProducerFenced)
		}
		// The abort raises the epoch. A new producer never gets that epoch: it retries and gets the following epoch.
		// Only the current producer gets the abort's epoch, when it reinitializes.
		return decision{next: t.fence(now, owner), code: protocol.ConcurrentTransactions, answer: None, wait: true}
	}
	next := t.step(Empty, now)
	next.TimeoutMillis, next.Partitions, next.Started, next.Seen = timeoutMillis, nil, -1, 0
	switch {
	case known != None && !owner && !again:
		return refuse(protocol.ProducerFenced)
	case again && t.Producer.Epoch <= lastEpoch:
		// This is a retry after a lost response.
		next.PrevProducerID = t.PrevProducerID
	case t.Producer.Epoch >= lastEpoch:
		if fresh < 0 {
			return decision{needID: true}
		}
		next.Producer, next.LastEpoch = Identity{fresh, 0}, -1
		if known != None {
			next.LastEpoch = known.Epoch
		}
	default:
		next.Producer.Epoch++
		if next.LastEpoch = -1; known != None {
			next.LastEpoch = t.Producer.Epoch
		}
	}
	return decision{next: next, answer: next.Producer}
}

// fence aborts an ongoing transaction with a higher epoch, which fences its producer in all its partitions. Set the
// argument owned if the producer only timed out or is itself the caller. The producer may then recover through
// InitProducerId with its old epoch.
func (t *Txn) fence(now int64, owned bool) *Txn {
	next := t.step(PrepareAbort, now)
	if next.Version = 0; t.Producer.Epoch < math.MaxInt16 {
		next.Producer.Epoch, next.Version = t.Producer.Epoch+1, 2
	}
	if next.LastEpoch = -1; owned {
		next.LastEpoch = t.Producer.Epoch
	}
	return next
}

// ownerOnly rejects a producer that does not own the id, and makes the owner wait while its previous transaction
// completes.
func ownerOnly(t *Txn, who Identity) (decision, bool) {
	switch {
	case t == nil:
		return refuse(protocol.InvalidProducerIDMapping), false
	case t.preparing() && who == t.next():
		return busy(), false // the producer already uses the identity that EndTxn returned
	case t.Producer.ID != who.ID:
		return refuse(protocol.InvalidProducerIDMapping), false
	case t.Producer.Epoch != who.Epoch:
		return refuse(protocol.ProducerFenced), false
	case t.preparing():
		return busy(), false
	}
	return decision{}, true
}

// decideAdd adds partitions to the producer's transaction, starting a transaction if needed. The argument seen is a
// metadata version that contains the partitions, and version is the client's transaction version.
func decideAdd(t *Txn, who Identity, parts []TopicPartition, seen uint64, version int16, now int64) decision {
	if d, ok := ownerOnly(t, who); !ok {
		return d
	}
	if t.Status == Ongoing && t.hasAll(parts) && seen <= t.Seen { // with newer metadata, a topic may have been recreated
		return decision{answer: who}
	}
	next := t.step(Ongoing, now)
	if t.Status != Ongoing {
		next.Started, next.Partitions, next.Seen = now, nil, 0
	}
	next.Partitions = union(next.Partitions, parts)
	next.Seen, next.Version = max(next.Seen, seen), version
	return decision{next: next, answer: who}
}

// decideVerify checks that the producer has an ongoing transaction that includes partition p.
func decideVerify(t *Txn, who Identity, p TopicPartition) int16 {
	if d, ok := ownerOnly(t, who); !ok {
		return d.code
	}
	if t.Status != Ongoing || !t.Has(p) {
		return protocol.TransactionAbortable
	}
	return 0
}

// decideEnd handles EndTxn. If bump is set (version 5, KIP-890), the client gets a new epoch after every transaction.
func decideEnd(t *Txn, who Identity, commit, bump bool, fresh, now int64) decision {
	if t == nil {
		return refuse(protocol.InvalidProducerIDMapping)
	}
	if !bump {
		return decideEndOld(t, who, commit, now)
	}
	// A request with the previous epoch is a retry after a lost response. Fencing by another producer does not set
	// LastEpoch.
	rotated := t.PrevProducerID == who.ID && t.Producer.Epoch == 0 && who.ID != t.Producer.ID
	retry := (t.Producer.ID == who.ID || rotated) && t.LastEpoch >= 0 && who.Epoch == t.LastEpoch
	switch {
	case t.preparing() && who == t.next():
		return busy() // the producer already uses its new identity, but the previous transaction is still completing
	case who.ID != t.Producer.ID && !rotated:
		return refuse(protocol.InvalidProducerIDMapping)
	case retry && t.preparing():
		if t.Committed() != commit {
			return refuse(protocol.InvalidTxnState)
		}
		return busy()
	case retry && (t.Status == CompleteCommit || t.Status == CompleteAbort):
		switch {
		case t.Committed() != commit:
			return refuse(protocol.InvalidTxnState)
		case t.Producer.Epoch <= lastEpoch:
			return decision{answer: t.Producer}
		case fresh < 0:
			return decision{needID: true}
		}
		// The transaction timed out in the last usable epoch, and the abort used the reserved epoch above it, so the
		// producer needs a new id.
		next := t.step(t.Status, now)
		next.Producer = Identity{fresh, 0}
		return decision{next: next, answer: next.Producer}
	case who != t.Producer, t.preparing():
		return refuse(protocol.ProducerFenced)
	case t.Status != Ongoing && commit:
		return refuse(protocol.InvalidTxnState)
	}
	// An abort is accepted in any state, because the client cannot know whether any of its requests arrived.
	if t.Producer.Epoch >= lastEpoch && fresh < 0 {
		return decision{needID: true}
	}
	next := t.step(PrepareAbort, now)
	if commit {
		next.Status = PrepareCommit
	}
	if t.Status != Ongoing {
		next.Started, next.Partitions, next.Seen = now, nil, 0
	}
	next.LastEpoch, next.Version = t.Producer.Epoch, 2
	if t.Producer.Epoch < math.MaxInt16 {
		next.Producer.Epoch++
	}
	answer := next.Producer
	if next.Producer.Epoch > lastEpoch { // this epoch is reserved for the markers
		next.NextProducerID = fresh
		answer = Identity{fresh, 0}
	}
	if len(next.Partitions) == 0 {
		next = next.complete(now) // no markers are needed
	}
	return decision{next: next, answer: answer}
}

// decideEndOld handles EndTxn up to version 4, which keeps the epoch.
func decideEndOld(t *Txn, who Identity, commit bool, now int64) decision {
	switch {
	case t.Producer.ID != who.ID:
		return refuse(protocol.InvalidProducerIDMapping)
	case t.Producer.Epoch != who.Epoch:
		return refuse(protocol.ProducerFenced)
	case t.Status == Empty, t.Status != Ongoing && t.Committed() != commit:
		return refuse(protocol.InvalidTxnState)
	case t.preparing():
		return busy()
	case t.Status != Ongoing:
		return decision{answer: who} // a retry
	}
	next := t.step(PrepareAbort, now)
	if next.Version = 0; commit {
		next.Status = PrepareCommit
	}
	return decision{next: next, answer: who}
}

// next returns the identity that the producer has after PrepareCommit or PrepareAbort.
func (t *Txn) next() Identity {
	if t.NextProducerID >= 0 {
		return Identity{t.NextProducerID, 0}
	}
	return t.Producer
}

// complete returns the state that follows PrepareCommit or PrepareAbort once all markers are written.
func (t *Txn) complete(now int64) *Txn {
	next := t.step(CompleteAbort, now)
	if t.Status == PrepareCommit {
		next.Status = CompleteCommit
	}
	next.Producer, next.NextProducerID = t.next(), -1
	next.Partitions, next.Seen = nil, 0
	return next
}

// expired reports whether the id has been unused for afterMillis.
func (t *Txn) expired(now, afterMillis int64) bool {
	return !t.open() && now-t.Updated >= afterMillis
}
