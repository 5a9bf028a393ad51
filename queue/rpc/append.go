package rpc

import (
	"encoding/binary"
	"errors"

	"github.com/balsa-broker/balsa/queue/refusal"
)

// A producer sends a batch to the leader of a partition:
//
//	request: topic (16), partition (4), flags (1), batch
//	answer:  outcome (1), and a varint after AppendSplit, or after AppendStored with FlagWantsOffset

const (
	// MaxMessage bounds a message with its properties, unless balsa.amqp.message.max.bytes is raised. It is also the
	// max.message.bytes of a new queue.
	MaxMessage = 16 << 20
	// BatchBytes bounds a batch, unless a single record is larger. It is below Kafka's default max.message.bytes.
	BatchBytes = 512 << 10
)

// AppendOutcome is the answer to an append.
type AppendOutcome byte

const (
	AppendStored          AppendOutcome = iota
	AppendRetry                         // nothing is known to be stored: send the same batch again, perhaps to another leader
	AppendUnknownProducer               // the partition has forgotten the producer: send it as a new one
	AppendTooLarge                      // never
	AppendDiskFull                      // the leader's disk is full: send it again when there is room
	AppendRefused                       // the queue is full: overflow=reject-publish, or x-max-delayed
	AppendSplit                         // nothing was stored: send the first messages by themselves. Their number follows as a varint
	AppendNotStored                     // this attempt stored nothing: send the same batch again, without adding appendAgain
)

// Flags of an append.
const (
	FlagResent       = 1  // the batch may be stored already
	FlagDelayed      = 2  // it has delayed messages
	FlagHighPriority = 4  // it has messages with a priority above normalPriority
	FlagSplittable   = 8  // the sender understands appendSplit and appendNotYet
	FlagWantsOffset  = 16 // the answer is to include the offset of the first record
)

// Answer encodes an outcome for a sender whose append has these flags.
func (o AppendOutcome) Answer(flags byte) []byte {
	if o == AppendNotStored && flags&FlagSplittable == 0 {
		o = AppendRetry
	}
	return []byte{byte(o)}
}

func SplitAnswer(count int32) []byte {
	return binary.AppendUvarint([]byte{byte(AppendSplit)}, uint64(count))
}

var (
	ErrQueueFull = errors.New("queue: the queue is full, and refuses new messages")
	ErrTooLarge  = refusal.Errorf(refusal.Invalid, "message is larger than the queue's topic takes")
)
