package kafka

import (
	"cmp"
	"context"
	"errors"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// errorCodes maps internal errors to Kafka codes. The first match wins.
var errorCodes = []struct {
	err  error
	code int16
}{
	{partition.ErrNotLeader, protocol.NotLeaderOrFollower},
	{partition.ErrLeaderNotReady, protocol.NotLeaderOrFollower},
	{partition.ErrClosed, protocol.NotLeaderOrFollower},
	{partition.ErrRestarting, protocol.NotLeaderOrFollower},
	{partition.ErrLost, protocol.NotLeaderOrFollower},
	{partition.ErrFencedEpoch, protocol.FencedLeaderEpoch},
	{partition.ErrUnknownEpoch, protocol.UnknownLeaderEpoch},
	{partition.ErrOffsetOutOfRange, protocol.OffsetOutOfRange},
	{partition.ErrOffsetNotAvailable, protocol.OffsetNotAvailable},
	{partition.ErrNotServing, protocol.NotLeaderOrFollower},
	{partition.ErrNotEnoughReplicas, protocol.NotEnoughReplicas},
	{partition.ErrNotEnoughAfterAppend, protocol.NotEnoughReplicasAfterAppend},
	{partition.ErrTimedOut, protocol.RequestTimedOut},
	{partition.ErrMirrored, protocol.PolicyViolation},
	{partition.ErrPromoting, protocol.NotEnoughReplicas}, // retried, like the next one
	// Clients retry this code without refreshing metadata. The error message gives the real cause.
	{partition.ErrUnknownProducer, protocol.NotEnoughReplicas},
	{partition.ErrNoRoom, protocol.NotEnoughReplicas},
	{memory.ErrShort, protocol.PolicyViolation},
	{partition.ErrOutOfOrderSequence, protocol.OutOfOrderSequenceNumber},
	{partition.ErrDuplicateSequence, protocol.DuplicateSequenceNumber},
	{partition.ErrProducerFenced, protocol.InvalidProducerEpoch},
	{partition.ErrInvalidTxnState, protocol.InvalidTxnState},
	{partition.ErrCoordinatorFenced, protocol.TransactionCoordinatorFenced},
	{partition.ErrUnknownCoordinator, protocol.InvalidRequest},
	// Kafka has no code for "busy", so ErrOverloaded is reported as a timeout, which clients retry with backoff.
	{partition.ErrUnsettled, protocol.PolicyViolation},
	{partition.ErrOverloaded, protocol.RequestTimedOut},
	{partition.ErrDiskFull, protocol.KafkaStorageError},
	{partition.ErrCorrupt, protocol.KafkaStorageError},
	{partition.ErrStorage, protocol.KafkaStorageError},
	{partition.ErrRemote, protocol.KafkaStorageError}, // clients retry it, and keep their offset (rule T7)
	{segment.ErrCorrupt, protocol.KafkaStorageError},
	{segment.ErrFailed, protocol.KafkaStorageError},
	{segment.ErrClosed, protocol.NotLeaderOrFollower},
	{segment.ErrNotFound, protocol.OffsetOutOfRange},
	{record.ErrCorrupt, protocol.CorruptMessage},
	{record.ErrTooLarge, protocol.MessageTooLarge},
	{record.ErrTimestamp, protocol.InvalidTimestamp},
	{record.ErrCodec, protocol.UnsupportedCompressionType},
	{record.ErrInvalid, protocol.InvalidRecord},
	{record.ErrShort, protocol.InvalidRecord},
	// Share group errors. Those that a consumer should retry map to codes that Java's consumer retries.
	{share.ErrNotHeld, protocol.InvalidRecordState},
	{queue.ErrConsumerEnded, protocol.RequestTimedOut}, // the acknowledgements may be stored
	{share.ErrNoRenew, protocol.InvalidRecordState},
	{share.ErrNotOpen, protocol.NotLeaderOrFollower},
	{share.ErrNotGranted, protocol.UnknownTopicOrPartition},
	{share.ErrNoCoordinator, protocol.OffsetNotAvailable},
	{share.ErrNothingRecent, protocol.OffsetNotAvailable},
	{share.ErrTooManyGroups, protocol.PolicyViolation},
	{context.DeadlineExceeded, protocol.RequestTimedOut},
	{context.Canceled, protocol.RequestTimedOut},
}

// codeOf returns the Kafka error code for an error from a lower package.
func codeOf(err error) int16 {
	if err == nil {
		return 0
	}
	for _, e := range errorCodes {
		if errors.Is(err, e.err) {
			return e.code
		}
	}
	return protocol.UnknownServerError
}

// refusalCodes maps the gateway's refusals to the codes for a partition.
var refusalCodes = map[refusal.Kind]int16{
	refusal.Denied:      protocol.TopicAuthorizationFailed,
	refusal.NotFound:    protocol.UnknownTopicOrPartition,
	refusal.BrokersOnly: protocol.InvalidTopicException,
	refusal.Forbidden:   protocol.PolicyViolation,
	refusal.ReadOnly:    protocol.PolicyViolation,
	refusal.Invalid:     protocol.InvalidRecord,
	refusal.TooLarge:    protocol.MessageTooLarge,
	refusal.Unsupported: protocol.UnsupportedVersion,
	refusal.Isolated:    protocol.NotLeaderOrFollower,
	refusal.Unavailable: protocol.NotEnoughReplicas, // Clients retry it, and know that the batch was not stored.
	refusal.Full:        protocol.NotEnoughReplicas,

	// No rule refuses a Kafka request with these kinds.
	refusal.NoVHost:   protocol.UnknownTopicOrPartition,
	refusal.Locked:    protocol.PolicyViolation,
	refusal.Throttled: protocol.ThrottlingQuotaExceeded,
	refusal.Uncertain: protocol.RequestTimedOut,
}

// gatewayCode is codeOf for an error of the gateway. The cause of a refusal comes first, because it is more specific.
func gatewayCode(err error) int16 {
	if code := codeOf(err); code != protocol.UnknownServerError {
		return code
	}
	return cmp.Or(refusalCodes[refusal.KindOf(err)], protocol.UnknownServerError)
}

// appendCode returns the code of a Produce response for the error of an append. Clients conclude from most codes that
// the batch was not stored, including NOT_LEADER_OR_FOLLOWER and KAFKA_STORAGE_ERROR. An unknown outcome therefore gets
// one of the two codes that they treat as uncertain, whatever its cause (safety rule 27).
func appendCode(err error) int16 {
	if partition.NotStored(err) || errors.Is(err, partition.ErrNotEnoughAfterAppend) {
		return codeOf(err)
	}
	return protocol.RequestTimedOut
}
