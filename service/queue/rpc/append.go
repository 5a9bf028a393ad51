package rpc

import (
	"encoding/binary"

	"github.com/balsa-broker/balsa/service/queue/refusal"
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

// AppendOutcome is the leader's answer to an append.
type AppendOutcome byte

const (
	AppendStored          AppendOutcome = iota
	AppendRetry                         // the batch may or may not be stored; resend it, perhaps to another leader
	AppendUnknownProducer               // the partition has forgotten the producer ID; resend with a new ID
	AppendTooLarge                      // the batch can never be stored
	AppendDiskFull                      // resend when the leader's disk has room
	AppendRefused                       // the queue is full (reject-publish or x-max-delayed), or see NoMemoryAnswer
	AppendSplit                         // nothing was stored; the answer says where to split the batch
	AppendNotStored                     // this attempt stored nothing; resend without adding FlagResent
)

// Flags of an append.
const (
	FlagResent       = 1  // the batch may already be stored
	FlagDelayed      = 2  // the batch has delayed messages
	FlagHighPriority = 4  // the batch has messages above the normal priority
	FlagSplittable   = 8  // the sender understands AppendSplit and AppendNotStored
	FlagWantsOffset  = 16 // the sender wants the offset of the first record
	FlagAhead        = 32 // the producer's previous batch may still be on its way
)

// Answer encodes an outcome in a form that a sender with these flags understands.
func (o AppendOutcome) Answer(flags byte) []byte {
	if o == AppendNotStored && flags&FlagSplittable == 0 {
		o = AppendRetry
	}
	return []byte{byte(o)}
}

func SplitAnswer(count int32) []byte {
	return binary.AppendUvarint([]byte{byte(AppendSplit)}, uint64(count))
}

// NoMemoryAnswer returns AppendRefused with a second byte, which older senders ignore.
func NoMemoryAnswer() []byte { return []byte{byte(AppendRefused), 1} }

// RefusalOf returns the error for an answer with the outcome AppendRefused.
func RefusalOf(answer []byte) error {
	if len(answer) > 1 {
		return ErrLedgersFull
	}
	return ErrQueueFull
}

// ErrLedgersFull is a case of ErrQueueFull.
var ErrLedgersFull = &refusal.Error{
	Kind: refusal.Full, Cause: ErrQueueFull,
	Text: "queue: the brokers have no memory for more delayed or prioritized messages",
}

var (
	ErrQueueFull = refusal.Errorf(refusal.Full, "queue: the queue is full, and refuses new messages")
	ErrTooLarge  = refusal.Errorf(refusal.TooLarge, "message is larger than the topic's max.message.bytes")
	// ErrUnknownOutcome means that a producer has given up on a message after an attempt that may have stored it.
	ErrUnknownOutcome = refusal.Errorf(refusal.Uncertain, "the message may or may not have been stored")
)
