package leader

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/rules"
)

// serveAppend answers a producer's request, which package rpc describes.
func (s *Leaders) serveAppend(ctx context.Context, broker int32, payload []byte) ([]byte, error) {
	size := len(payload)
	if size <= memory.Small {
		return s.checkAndAppend(ctx, payload, nil)
	}

	key, data, _ := rpc.ReadKey(payload) // the request is long enough
	from := appendSource{broker, key}
	room := s.rooms.take(from, size)
	if room == nil {
		again := rpc.AppendNotStored.Answer(data[0])

		// The producer sends nothing again before the batch's turn. Room that was kept until then would be missing for
		// the earlier batches.
		if data[0]&rpc.FlagAhead != 0 {
			return again, nil
		}

		// The answer must arrive in time, so that the producer knows that nothing was stored.
		ctx, cancel := context.WithTimeout(ctx, rpc.AttemptTimeout*3/4)
		defer cancel()
		s.rooms.reserve(ctx, from, size)
		return again, nil
	}

	defer room.free(false)
	return s.checkAndAppend(ctx, payload, room)
}

// checkAndAppend checks a producer's batch against the limits of the queue, and appends it. It frees the room, which
// may be nil, as soon as the batch is committed.
func (s *Leaders) checkAndAppend(ctx context.Context, payload []byte, room *appendRoom) ([]byte, error) {
	key, data, err := rpc.ReadKey(payload)
	if err != nil {
		return nil, err
	}
	if len(data) == 0 {
		return nil, clusterwire.ErrMalformed
	}
	flags := data[0] // a copy, so that nothing refers to the request while the append waits
	batch, err := record.Check(data[1:])
	if err != nil {
		return nil, err
	}
	l := s.LeadershipOf(key)
	if (l == nil && s.isQueue(key)) || (l != nil && !l.acceptsAppends()) {
		return rpc.AppendNotStored.Answer(flags), nil
	}
	var refused bool
	if limits := l.limits(); flags&(rpc.FlagResent|rpc.FlagSplittable) == rpc.FlagSplittable && limits.ExactLimit() {
		l.appendMu.Lock()
		defer l.appendMu.Unlock()
		fits, count := l.fittingPrefix(limits, batch)
		if count < batch.Count() {
			return rpc.SplitAnswer(count), nil
		}
		refused = !fits
	} else {
		refused = flags&rpc.FlagResent == 0 && l != nil && l.isFull()
	}
	if refused {
		if !l.mayRefuse(ctx) {
			return rpc.AppendNotStored.Answer(flags), nil
		}
		l.deadLetterRefused(batch)
		return []byte{byte(rpc.AppendRefused)}, nil
	}
	if l != nil {
		if answer := l.checkLedgerRoom(ctx, batch, flags); answer != nil {
			return answer, nil
		}
	}
	if flags&rpc.FlagHighPriority != 0 && l.limits().TwoPriorities() && !l.RequireAdmission() {
		return rpc.AppendNotStored.Answer(flags), nil
	}
	if flags&rpc.FlagDelayed != 0 {
		limits := l.limits()
		if limits == nil || !l.RequireAdmission() {
			return rpc.AppendNotStored.Answer(flags), nil
		}
		if flags&rpc.FlagResent == 0 && l.fullOfDelayed(limits) {
			// Dead-lettered messages are exempt from x-max-delayed, because they have no publisher that could retry
			// after a refusal.
			letters, count := l.deadLetterPrefix(batch)
			if count < batch.Count() && flags&rpc.FlagSplittable != 0 {
				return rpc.SplitAnswer(count), nil
			}
			if count < batch.Count() || !letters {
				if !l.mayRefuse(ctx) {
					return rpc.AppendNotStored.Answer(flags), nil
				}
				return []byte{byte(rpc.AppendRefused)}, nil
			}
		}
	}
	messages, bytes := int(batch.Count()), len(batch)
	outcome, offset := s.appendBatch(ctx, key, batch, flags, room)
	if outcome == rpc.AppendStored {
		s.volumes.stored(key.Topic, messages, bytes)
	}
	answer := outcome.Answer(flags)
	if outcome == rpc.AppendStored && flags&rpc.FlagWantsOffset != 0 {
		answer = binary.AppendUvarint(answer, uint64(offset))
	}
	return answer, nil
}

// errTooManyDelayed is a case of rpc.ErrQueueFull.
var errTooManyDelayed = &refusal.Error{
	Kind: refusal.Full, Cause: rpc.ErrQueueFull, Text: "queue: the queue has reached x-max-delayed",
}

// CheckRoom applies the limits of a partition that this broker leads to a batch that a front end appends directly. Such
// a batch cannot be split, so it is accepted unless the queue is full already. Its producer retries after a refusal, so
// reject-publish-dlx does not dead-letter it.
func (s *Leaders) CheckRoom(key meta.PartitionKey, b record.Batch, delayed bool) error {
	l := s.registered(key)
	limits := l.limits()
	if limits == nil {
		return nil // the append fails
	}

	var full error
	switch refused, count := l.refusedPrefix(b, false); {
	case refused || count < b.Count():
		l.noteRefusal()
		return rpc.ErrLedgersFull
	case l.isFull():
		full = rpc.ErrQueueFull
	case delayed && !l.half && l.fullOfDelayed(limits): // a decision on a half message must always pass
		full = errTooManyDelayed
	default:
		return nil
	}

	ctx, cancel := context.WithTimeout(l.ctx, rpc.AttemptTimeout)
	defer cancel()
	if !l.mayRefuse(ctx) {
		return refusal.Wrap(refusal.Unavailable, partition.ErrNotLeader)
	}
	return full
}

// isQueue reports whether a partition has a ledger, so that only its Leadership may accept a batch.
func (s *Leaders) isQueue(key meta.PartitionKey) bool {
	t := s.Node.Image().TopicByID(key.Topic)
	return t != nil && t.HasLedger()
}

// mayRefuse reports whether the leader may tell a publisher that the queue is full. Another broker may have woken a
// sleeping queue and emptied it (rule L2).
func (l *Leadership) mayRefuse(ctx context.Context) bool {
	return !l.log.Sleep().Asleep() || l.verify(ctx) == nil
}

// predecessorWait bounds how long a batch waits for the previous one of its producer, which may never be stored.
const predecessorWait = 100 * time.Millisecond

// appendBatch appends a batch and waits for its commit. It returns the offset of the first record.
func (s *Leaders) appendBatch(
	ctx context.Context, key meta.PartitionKey, batch record.Batch, flags byte, room *appendRoom,
) (rpc.AppendOutcome, int64) {
	part, ok := s.Node.Partition(key.Topic, key.Partition)
	topic := s.Node.Image().TopicByID(key.Topic)
	if !ok || topic.HoldsRegistry() { // the sender's metadata has the reason
		return rpc.AppendNotStored, -1
	}

	// Give the batch the form in which the topic stores it. The publishers did not choose the batch's size, so it stays
	// uncompressed if the codec would expand it beyond the limit.
	settings := part.Config()
	if !s.acceptsSize(key.Topic, len(batch), settings.MaxMessageBytes) {
		return rpc.AppendTooLarge, -1
	}
	if !topic.InMemory() {
		if compressed, err := rules.Compress(batch, &settings); err == nil {
			batch = compressed
		}
	}
	if settings.LogAppendTime {
		now, err := s.StartTime(ctx) // messages expire by the cluster's clock
		if err != nil {
			return rpc.AppendNotStored, -1
		}
		batch.SetLogAppendTime(now.UnixMilli())
	}

	// A producer's requests are served concurrently. One that has overtaken another would be rejected and sent again.
	if flags&rpc.FlagAhead != 0 {
		part.AwaitPredecessor(batch, predecessorWait)
	}

	// Append it, and tell the producer whether it may, or must, try again.
	timeout := rpc.AttemptTimeout
	if d, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(d), time.Millisecond)
	}
	pending := part.Append(batch, -1, timeout)
	if room != nil {
		pending.AfterCommit(room.free)
	}
	result := pending.Result()
	switch err := result.Err; {
	case err == nil:
		return rpc.AppendStored, result.BaseOffset
	case !partition.NotStored(err):
		return rpc.AppendRetry, -1
	case errors.Is(err, partition.ErrOutOfOrderSequence), errors.Is(err, partition.ErrProducerFenced), errors.Is(err, partition.ErrDuplicateSequence):
		return rpc.AppendUnknownProducer, -1
	case errors.Is(err, record.ErrTooLarge):
		return rpc.AppendTooLarge, -1
	case errors.Is(err, partition.ErrDiskFull):
		return rpc.AppendDiskFull, -1
	default:
		return rpc.AppendNotStored, -1 // the sender decides from its metadata whether to retry
	}
}

// fittingPrefix reports whether the first message of a batch fits into the queue's limits. It also counts the leading
// messages that all fit, or that all do not fit. The caller holds l.appendMu until the batch is stored, so that another
// gateway's batch cannot take the same free space.
func (l *Leadership) fittingPrefix(limits *options.Queue, b record.Batch) (fits bool, count int32) {
	messages := int64(b.Count())
	if limits.MaxLength >= 0 {
		l.View(func(state *ledger.Ledger) {
			messages = min(messages, limits.MaxLength-state.Ready()-waitingLetters(state, limits))
		})
	}
	if messages <= 0 {
		return false, b.Count()
	}
	if limits.MaxBytes < 0 {
		return true, int32(messages)
	}
	l.enforceMaxBytes(limits)
	bytes := limits.MaxBytes - l.maintenance.bytes.Load()
	_ = record.ForEach(b, record.Limits{}, func(r *record.Record) bool { // already validated
		size := int64(len(r.Value))
		if count == 0 {
			fits = size <= bytes
		}
		if fits != (size <= bytes) {
			return false
		}
		count++
		if fits {
			bytes -= size
		}
		return !fits || int64(count) < messages
	})
	return fits, count
}

// deadLetterPrefix reports whether the first message of a batch is a dead-lettered message. It also counts the leading
// messages that are all dead-lettered, or all not dead-lettered.
func (l *Leadership) deadLetterPrefix(b record.Batch) (letters bool, count int32) {
	parser := l.parser()
	_ = record.ForEach(b, record.Limits{}, func(r *record.Record) bool { // already validated
		letter := parser.Parse(r).Letter
		if count > 0 && letter != letters {
			return false
		}
		letters = letter
		count++
		return true
	})
	return letters, count
}

// headerRoom is how many bytes a stored batch may exceed the maximum message size by. A record repeats the message's
// headers as text, and dead-lettering copies the routing keys from the header CC to the header x-death.
const headerRoom = 1 << 20

// maxMessageSetting is the highest value of balsa.amqp.message.max.bytes.
const maxMessageSetting = 96 << 20

// acceptsSize reports whether a topic accepts a gateway's batch of the given size. The argument `limit` is the topic's
// max.message.bytes.
//
// If a queue or stream still has the default limit, it accepts batches up to the highest allowed value of
// balsa.amqp.message.max.bytes. The current value of that setting applies only to publishers: a message that was stored
// while the value was higher must still be dead-lettered or forwarded.
func (s *Leaders) acceptsSize(id meta.TopicID, size, limit int) bool {
	if size <= limit {
		return true
	}
	t := s.Node.Image().TopicByID(id)
	return t != nil && t.Queue != nil && limit == rpc.MaxMessage && size <= maxMessageSetting+headerRoom
}
