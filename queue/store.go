package queue

import (
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/protocol/record"
)

// Store appends a batch without a producer to a partition, wherever that is led, and returns when it is committed. After an error the batch
// may be stored all the same.
func (s *Service) Store(ctx context.Context, key meta.PartitionKey, batch record.Batch) error {
	for pause := (backoff{}); ctx.Err() == nil; {
		// Raft keeps the bytes that the partition was given: each attempt has its own.
		answer, err := s.ask(ctx, key, clusterwire.KindAppend, append(append(appendKey(nil, key), 0), batch...))
		if err != nil {
			return err
		}
		if len(answer) != 1 {
			return clusterwire.ErrMalformed
		}
		switch appendOutcome(answer[0]) {
		case appendDone:
			return nil
		case appendTooLarge:
			return record.ErrTooLarge
		case appendRefused:
			return errQueueFull
		case appendFull:
			return errors.New("queue: the leader's disk is full")
		case appendLater, appendUnknown:
		}
		if err := s.sleep(pause.next()); err != nil {
			return err
		}
	}
	return ctx.Err()
}
