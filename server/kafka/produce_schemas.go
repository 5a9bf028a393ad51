package kafka

import (
	"context"
	"errors"
	"math"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// awaitSchemas finishes the schema validation of a batch, and sets p.code if the batch must not be appended. It runs on
// the connection's reader goroutine, so later batches cannot overtake the one that waits.
func (c *produceCall) awaitSchemas(
	ctx context.Context, p *producedPart, check *validate.Check, part *partition.Partition, batch record.Batch,
) {
	ctx, cancel := context.WithDeadline(ctx, c.deadline)
	defer cancel()
	if c.registryDown {
		cancel()
	}
	err := check.Wait(ctx)
	switch rejection, rejected := errors.AsType[*validate.Rejection](err); {
	case err == nil:
	case !rejected:
		// Clients retry this code, and know that the batch was not stored.
		p.code, p.message, c.registryDown = protocol.NotEnoughReplicas, err.Error(), true
	case !isRetry(part, batch):
		p.code, p.message = protocol.InvalidRecord, rejection.Reason
		p.faults = []record.Fault{{Index: rejection.Index, Message: rejection.Reason}}
	}
}

// isRetry reports whether a partition is already past the sequence numbers of a batch, and so will not store it. The
// first attempt may have preceded the validation setting, or the deletion of a schema. If the retry were rejected, the
// producer would report stored records as failed, and might use their sequence numbers again.
func isRetry(part *partition.Partition, batch record.Batch) bool {
	if batch.ProducerID() < 0 {
		return false
	}
	producers, _ := part.Producers() // empty after an error
	for _, p := range producers {
		if p.ID == batch.ProducerID() && p.Epoch == batch.ProducerEpoch() && p.LastSequence >= 0 {
			behind := (p.LastSequence - batch.BaseSequence()) & math.MaxInt32 // sequence numbers wrap around
			return behind < math.MaxInt32/2
		}
	}
	return false
}
