package queue

import (
	"fmt"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/message"
)

// takesDelays reports whether a queue reads the delay of every message, including x-delay and the headers of Kafka clients.
func takesDelays(t *meta.Topic) bool {
	return t.Queue != nil && (t.Queue.Arguments["x-delayed"] == true || t.Queue.Forwards())
}

// CheckDelays refuses a valid batch of a Kafka client if the queue reads delays and cannot read that of a record. The record would
// otherwise be delivered at once. The error wraps record.ErrInvalid.
func CheckDelays(t *meta.Topic, b record.Batch) error {
	if !takesDelays(t) {
		return nil
	}
	var invalid error
	err := record.ForEach(b, record.Limits{MaxDecompressedBytes: meta.MaxQueueBatch}, func(r *record.Record) bool {
		r.Headers(func(h record.Header) bool {
			invalid = message.CheckDelayHeader(h.Key, h.Value)
			return invalid == nil
		})
		return invalid == nil
	})
	if invalid != nil {
		return fmt.Errorf("%w: %w", record.ErrInvalid, invalid)
	}
	return err
}
