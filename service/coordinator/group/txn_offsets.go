package group

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/group/assignor"
)

// Transactions is the part of the transaction coordinator that TxnOffsetCommit needs.
type Transactions interface {
	// AddPartitions asks the coordinator of txnID to add partitions to the producer's transaction or, with verifyOnly,
	// to check that they belong to it. It returns a Kafka error code for each partition.
	AddPartitions(ctx context.Context, txnID string, producerID int64, epoch int16, verifyOnly bool, parts map[string][]int32) map[string]map[int32]int16
}

// Versions of TxnOffsetCommit. From txnOffsetsAbortable, clients know TRANSACTION_ABORTABLE. From txnOffsetsImplicit,
// the broker adds the offsets partition to the transaction (KIP-890). From txnOffsetsByID, topics are identified by ID.
const (
	txnOffsetsAbortable = 4
	txnOffsetsImplicit  = 5
	txnOffsetsByID      = 6
)

// TxnOffsetCommit (versions 0-6) commits offsets as part of a transaction. They stay pending until the transaction's
// marker reaches their partition of __consumer_offsets.
func (c *Coordinator) TxnOffsetCommit(ctx context.Context, req *kmsg.TxnOffsetCommitRequest) *kmsg.TxnOffsetCommitResponse {
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	img, now := c.image(), c.now().UnixMilli()
	var records []Record
	var partitions []topicPartition
	for i := range req.Topics {
		rt := &req.Topics[i]
		t, refused := topicOf(img, rt.Topic, rt.TopicID, req.Version >= txnOffsetsByID)
		out := kmsg.TxnOffsetCommitResponseTopic{Topic: rt.Topic, TopicID: rt.TopicID}
		for j := range rt.Partitions {
			rp := &rt.Partitions[j]
			err := refused
			if err == nil {
				var r Record
				r, err = c.commitRecord(req.Group, t, rp.Partition, rp.Metadata, Offset{
					Offset: rp.Offset, LeaderEpoch: rp.LeaderEpoch, CommitTime: now, ExpireTime: -1,
				})
				if err == nil {
					partitions = append(partitions, topicPartition{assignor.TopicID(t.ID), rp.Partition})
					records = append(records, r)
				}
			}
			out.Partitions = append(out.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: rp.Partition, ErrorCode: code(err)})
		}
		resp.Topics = append(resp.Topics, out)
	}
	err := c.commitTxn(ctx, req, records, partitions)
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if p := &resp.Topics[i].Partitions[j]; p.ErrorCode == 0 {
				p.ErrorCode = code(err)
			}
		}
	}
	return resp
}

// commitTxn appends the offset records for the given partitions as part of the transaction.
func (c *Coordinator) commitTxn(ctx context.Context, req *kmsg.TxnOffsetCommitRequest, records []Record, partitions []topicPartition) error {
	switch {
	case PlainID(req.Group) == "":
		return kerr.InvalidGroupID
	case req.TransactionalID == "":
		return kerr.InvalidRequest
	case len(records) == 0:
		return nil
	case c.transactions == nil:
		return kerr.CoordinatorNotAvailable
	}
	l, err := c.runtime.Lead(req.Group)
	if err != nil {
		return err
	}
	s, log := l.Local.(*shard), l.Log()
	ctx, cancel := context.WithTimeout(ctx, c.config().OffsetsCommitTimeout())
	defer cancel()
	b := record.Builder{Transactional: true, HasProducer: true, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch, BaseSequence: -1}
	at := c.now().UnixMilli()
	for _, r := range records {
		b.Add(at, r.Key, r.Value)
	}
	by := Committer{MemberID: req.MemberID, InstanceID: req.InstanceID, Generation: req.Generation, Version: req.Version, partitions: partitions}
	if req.Version < 3 {
		by.Generation = -1
	}
	// With KIP-890, the marker of the producer's previous transaction may arrive during the verification and invalidate
	// it. In that case, verify again.
	var guard partition.TxnGuard
	for try := 0; try == 0 || req.Version >= txnOffsetsImplicit && try < maxVerifications && log.Voided(guard); try++ {
		if guard, err = c.verifyTxn(ctx, log, l.Partition(), req); err != nil {
			return err
		}
	}
	err = s.withSharedAppend(ctx, req.Group, func(g *group) (func(func(error)), error) {
		if err := s.checkCommit(g, by, true); err != nil {
			return nil, err
		}
		if err := s.checkNewOffsets(req.Group, by); err != nil {
			return nil, err
		}
		return func(done func(error)) {
			// The append may block, so it runs in a goroutine. The shared lock delays decisions on the group until the
			// append's outcome is known.
			go func() { done(awaitTxn(l, log.AppendTxnIn(l.Epoch, b.Build(), guard, noTimeout))) }()
		}, nil
	})
	switch code(err) {
	case 0:
		c.commits.Add(int64(len(records)))
	case kerr.RequestTimedOut.Code:
		return kerr.CoordinatorNotAvailable
	}
	return err
}

// maxVerifications bounds how often the transaction coordinator is asked for one request.
const maxVerifications = 5

// verifyTxn ensures that the partition belongs to the producer's transaction. Pass the returned guard to the append.
func (c *Coordinator) verifyTxn(ctx context.Context, log *partition.Partition, number int32, req *kmsg.TxnOffsetCommitRequest) (guard partition.TxnGuard, err error) {
	guard = log.BeginTxnVerification(req.ProducerID, req.ProducerEpoch)
	if log.TxnOngoing(req.ProducerID, req.ProducerEpoch) {
		return guard, nil
	}
	verifyOnly := req.Version < txnOffsetsImplicit
	if verifyOnly && !c.config().VerifyTransactions() {
		return guard, nil
	}
	codes := c.transactions.AddPartitions(ctx, req.TransactionalID, req.ProducerID, req.ProducerEpoch, verifyOnly, map[string][]int32{Topic: {number}})
	return guard, txnError(kerr.ErrorForCode(codes[Topic][number]), req.Version)
}

// noTimeout makes an append wait for as long as this broker leads the partition.
const noTimeout = 365 * 24 * time.Hour

// awaitTxn waits for a transactional append and returns its outcome as a Kafka error.
func awaitTxn(l *coordinator.Lead[*State], p *partition.Pending) error {
	err := l.Await(p)
	select {
	case <-p.Done():
		switch failed := p.Result().Err; {
		case errors.Is(failed, partition.ErrProducerFenced):
			return kerr.InvalidProducerEpoch
		case errors.Is(failed, partition.ErrInvalidTxnState):
			return kerr.InvalidTxnState
		}
	default:
	}
	return err
}

// txnError translates an error of the transaction coordinator for a client of the given version. It hides
// NOT_COORDINATOR and similar errors, which the client would attribute to the group coordinator.
func txnError(err error, version int16) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.NetworkException), errors.Is(err, kerr.RequestTimedOut), errors.Is(err, kerr.CoordinatorNotAvailable),
		errors.Is(err, kerr.NotCoordinator), errors.Is(err, kerr.CoordinatorLoadInProgress),
		errors.Is(err, kerr.ConcurrentTransactions) && version < txnOffsetsImplicit:
		if version < 2 {
			return kerr.CoordinatorNotAvailable
		}
		return kerr.CoordinatorLoadInProgress
	case errors.Is(err, kerr.ProducerFenced):
		return kerr.InvalidProducerEpoch
	case errors.Is(err, kerr.TransactionAbortable) && version < txnOffsetsAbortable:
		return kerr.InvalidTxnState
	}
	return err
}
