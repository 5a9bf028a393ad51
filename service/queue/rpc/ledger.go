package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"math"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// Operations on the ledger of a partition. A request is topic (16), partition (4), the operation (1) and the arguments
// listed here. The answer is a Status.
//
// OpCommands without commands asks the leader to confirm the gateway's deliveries in its feed, which wakes the
// partition.
const (
	OpCommands      = 1 // ledger commands of the gateway's session; answered after their commit
	OpStatus        = 2 // answered after a majority has confirmed the leader
	OpPurge         = 3 // removes all ready messages
	OpClose         = 4 // takes a condition (varint); refuses new consumers if it is met
	OpReopen        = 5 // accepts consumers again
	OpCancelDelayed = 7 // takes an offset (varint), or -1 and a message ID; removes delayed messages
	// OpGrantCredit takes the epoch, session, consumer and delivery number (varints). The leader resumes sending after
	// that delivery.
	OpGrantCredit = 6
	// OpReread has an answer of its own: see Reread.
	OpReread = 8
	// OpDemand reports Ready and Consumers, in Unacked all other unsettled messages, and in Open whether a consumer
	// without a negative priority has room. No majority confirms it, and it does not count as a use of the queue. It
	// needs meta.LinksLevel.
	OpDemand = 9
	// OpFollowPause is answered when the ledger is paused or resumed as the leader's metadata says. The caller first
	// waits until all brokers have that metadata. It needs meta.StandbyLevel.
	OpFollowPause = 10
	// OpLineage and OpRewind have answers of their own: see Question and Rewound. They need meta.GrowthLevel.
	OpLineage = 11
	OpRewind  = 12
)

// UnlessReady is an optional argument of OpStatus. If messages are ready, the leader reports only their number, and no
// majority confirms it. Older leaders ignore the argument.
const UnlessReady = 1

// Status is the state of a partition's ledger, as its leader reports it.
type Status struct {
	Session     uint64 // the latest session of the requesting gateway
	LastCommand uint64 // the last committed command of that session
	Open        bool
	Closed      bool // the queue is being deleted, and refuses consumers
	Ready       int64
	Unacked     int64
	Consumers   int64
	// Removed counts the messages that OpPurge or OpCancelDelayed has removed. For OpClose and OpStatus, it counts the
	// waiting messages that are not ready, which a deletion removes too.
	Removed  int64
	Refusals []AttachRefusal
	Drains   []Drain // absent from the encoding if there are none
}

// Drain is the result of an Attach command with Drain, or of a get. Older leaders report none for a get.
type Drain struct {
	Consumer, Seq uint64
	Last          uint64 // the number of the consumer's last delivery
}

// AttachRefusal identifies a consumer that the ledger has refused to attach, or a get that found no message.
type AttachRefusal struct {
	Consumer uint64
	Reason   RefusalReason
}

type RefusalReason byte

const (
	refusedClosed RefusalReason = iota + 1
	refusedExclusive
	refusedConsumers
	refusedTooMany
	RefusedEmpty
)

func ReasonOf(err error) RefusalReason {
	switch {
	case errors.Is(err, ledger.ErrClosed):
		return refusedClosed
	case errors.Is(err, ledger.ErrExclusive):
		return refusedExclusive
	case errors.Is(err, ledger.ErrConsumers):
		return refusedConsumers
	}
	return refusedTooMany
}

func (r RefusalReason) Err(queue string) error {
	switch r {
	case refusedClosed:
		return refusal.Errorf(refusal.NotFound, "no queue '%s': it is being deleted", queue)
	case refusedExclusive:
		return refusal.Errorf(refusal.Forbidden, "queue '%s' has an exclusive consumer", queue)
	case refusedConsumers:
		return refusal.Errorf(refusal.Forbidden, "queue '%s' has consumers, so it takes no exclusive one", queue)
	case RefusedEmpty:
		return ErrEmpty
	}
	return refusal.Errorf(refusal.Invalid, "queue '%s' has as many consumers as it can", queue)
}

var ErrEmpty = errors.New("queue: no message is ready")

func (st *Status) Append(b []byte) []byte {
	var flags byte
	if st.Open {
		flags |= 1
	}
	if st.Closed {
		flags |= 2
	}
	b = append(b, flags)
	for _, n := range []uint64{
		st.Session, st.LastCommand, uint64(st.Ready), uint64(st.Unacked), uint64(st.Consumers),
		uint64(st.Removed), uint64(len(st.Refusals)),
	} {
		b = binary.AppendUvarint(b, n)
	}
	for _, r := range st.Refusals {
		b = append(binary.AppendUvarint(b, r.Consumer), byte(r.Reason))
	}
	for _, d := range st.Drains {
		b = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, d.Consumer), d.Seq), d.Last)
	}
	return b
}

func ReadStatus(b []byte) (st Status, err error) {
	r := binfields.Reader{Rest: b}
	flags := r.Byte()
	st.Open, st.Closed = flags&1 != 0, flags&2 != 0
	st.Session, st.LastCommand = r.Uvarint(), r.Uvarint()
	for _, n := range []*int64{&st.Ready, &st.Unacked, &st.Consumers, &st.Removed} {
		*n = int64(min(r.Uvarint(), math.MaxInt64))
	}
	for range r.Count(r.Uvarint(), 2) {
		st.Refusals = append(st.Refusals, AttachRefusal{r.Uvarint(), RefusalReason(r.Byte())})
	}
	for len(r.Rest) > 0 && !r.Bad {
		st.Drains = append(st.Drains, Drain{r.Uvarint(), r.Uvarint(), r.Uvarint()})
	}
	if r.Bad {
		return Status{}, clusterwire.ErrMalformed
	}
	return st, nil
}

// Ledger runs an operation on the leader of a partition. It first waits until the leader has all earlier publishes and
// acknowledgements of this broker's clients.
func (s *Client) Ledger(ctx context.Context, key meta.PartitionKey, op ...byte) (Status, error) {
	if err := s.Flush(ctx, key); err != nil {
		return Status{}, err
	}
	answer, err := s.Ask(ctx, clusterwire.KindLedger, Request(key, op...), Retry)
	if err != nil {
		return Status{}, err
	}
	return ReadStatus(answer)
}

// Status returns the state of a partition's ledger.
func (s *Client) Status(ctx context.Context, key meta.PartitionKey) (Status, error) {
	return s.Ledger(ctx, key, OpStatus)
}

// EachLedger calls Ledger for each partition of a queue in turn, and passes the answers to f.
func (s *Client) EachLedger(ctx context.Context, t *meta.Topic, f func(Status), op ...byte) error {
	for i := range t.Partitions {
		st, err := s.Ledger(ctx, meta.PartitionKey{Topic: t.ID, Partition: int32(i)}, op...)
		if err != nil {
			return Explain(err, t.Name)
		}
		f(st)
	}
	return nil
}
