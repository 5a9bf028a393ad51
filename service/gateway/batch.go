package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// This file has the writes of whole batches to partitions that this broker leads. A request takes these steps:
//
//	Writer.OpenTopic       for each topic: checks the permission
//	BatchTopic.Prepare     for each partition, before the first append, so that sleeping queues wake together
//	Writer.AppendBatch     for each partition: applies the rules (batch_payload.go), and starts the append
//	AdmittedBatch.Append   for each transactional batch, once its coordinator has verified the transaction

// BatchRequest is what the batches of one request have in common.
type BatchRequest struct {
	Sender   *partition.Sender
	Deadline time.Time
	Acks     int16
	NoZstd   bool // the client's protocol version predates zstd

	// registryDown is set once a batch has waited for the schema registry in vain. The other batches then do not wait.
	registryDown bool
}

func (r *BatchRequest) timeLeft() time.Duration { return max(time.Until(r.Deadline), time.Millisecond) }

// BatchTopic is a topic to which one request may write, unless the permission is revoked meanwhile.
type BatchTopic struct{ grant topicGrant }

// OpenTopic checks the permission to write to t. If no topic has the name that the client has asked for, t is nil.
func (w *Writer) OpenTopic(t *meta.Topic, name string) (BatchTopic, error) {
	grant, err := w.s.grantTopic(w.request, kmsg.ACLOperationWrite, t, name)
	return BatchTopic{grant}, err
}

// BatchTarget is the partition for one batch.
type BatchTarget struct {
	grant     *topicGrant
	partition int32
	prepared  <-chan bool // see BatchOptions.PrepareQueue
}

func (t *BatchTarget) key() meta.PartitionKey {
	return meta.PartitionKey{Topic: t.grant.topic.ID, Partition: t.partition}
}

// Prepare starts to make a partition ready for one batch. It does not wait.
func (t *BatchTopic) Prepare(index int32) BatchTarget {
	to := BatchTarget{grant: &t.grant, partition: index}
	if t.grant.topic.HasLedger() && t.grant.hasPartition(index) {
		to.prepared = t.grant.s.g.o.Batches.PrepareQueue(to.key())
	}
	return to
}

// BatchResult describes a batch that was not refused.
type BatchResult struct {
	Leader *partition.Partition
	// Pending reports the outcome. It is nil for a transactional batch, which is not appended yet.
	Pending *partition.Pending
	// Admitted is set if Pending is nil.
	Admitted AdmittedBatch
	// Bytes and Records describe the batch as it is stored. They are 0 for a retry that the rules would refuse.
	Bytes, Records int
}

// AppendBatch applies the rules to a client's batch, and starts its append. It may block until the request's deadline.
// The bytes are not copied: they may be modified, and belong to the partition until the append has succeeded. The cause
// of a refusal is often an error of the package record or partition.
func (w *Writer) AppendBatch(ctx context.Context, r *BatchRequest, to BatchTarget, data []byte) (BatchResult, error) {
	p := &w.wholeBatch
	*p = wholeBatch{w: w, request: r, to: to, data: data, interrupted: ctx.Done()}
	defer func() { *p = wholeBatch{} }() // An idle writer must not hold on to the frame.

	err := w.write(ctx, p)
	if err == nil {
		return p.result, nil
	}
	if errors.Is(err, validate.ErrUnavailable) {
		r.registryDown = true
	}

	// The partition may have accepted an earlier attempt, for example before a setting of the topic changed. The client
	// would then report stored records as failed (safety rule 27).
	if original := p.answerRetry(); original != nil {
		return BatchResult{Leader: p.replica, Pending: original}, nil
	}
	return BatchResult{}, err
}

// answerRetry returns the answer for a refused batch that is a retry, and otherwise nil.
func (p *wholeBatch) answerRetry() *partition.Pending {
	// The answer reveals what is stored. The replica is unknown unless the client may write to the topic.
	if p.replica == nil {
		return nil
	}

	batch, err := record.Check(p.data)
	if err != nil || len(batch) != len(p.data) {
		return nil
	}
	return p.replica.AnswerRetry(batch, p.request.Acks, p.request.timeLeft())
}

// AdmittedBatch is a batch that has passed all rules for one partition. Only Writer.AppendBatch can create one.
type AdmittedBatch struct {
	request *BatchRequest
	leader  *partition.Partition
	batch   record.Batch
}

// Producer returns the batch's producer.
func (a *AdmittedBatch) Producer() (id int64, epoch int16) {
	return a.batch.ProducerID(), a.batch.ProducerEpoch()
}

// Append starts the append. Call it at most once, on the Writer's goroutine. Back-pressure may block it until the
// request's deadline.
func (a *AdmittedBatch) Append(verified partition.TxnGuard) *partition.Pending {
	r := a.request
	return a.leader.AppendFrom(r.Sender, a.batch, r.Acks, verified, r.timeLeft())
}
