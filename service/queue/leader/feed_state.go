package leader

import (
	"encoding/binary"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// feedState is what a feed has sent about one partition.
type feedState struct {
	session   uint64
	open      bool
	epoch     int32                // see Leadership.electedEpoch
	asleep    bool                 // the gateway was told not to deliver, because the partition sleeps
	sent      map[uint64]sentState // by consumer
	pending   []uint64             // consumers with unsent deliveries, without duplicates
	isPending map[uint64]bool
	pruneAt   int // prune runs when t.sent has this many entries
}

// sentState is the number of the last delivery sent to a consumer, and the bytes sent since its last credit.
type sentState struct {
	number uint64
	bytes  int
	full   bool // ItemWindowFull was sent
	// credited is set once the gateway has granted credit. Until then, it may have deliveries beyond number.
	credited bool
}

func newFeedState(session uint64) *feedState {
	return &feedState{session: session, sent: map[uint64]sentState{}, isPending: map[uint64]bool{}, pruneAt: pruneSent}
}

// noteSent records a delivery with a message of this size.
func (t *feedState) noteSent(a *assigned, bytes int) {
	was := t.sent[a.consumer]
	t.sent[a.consumer] = sentState{number: a.Number, bytes: was.bytes + bytes, credited: was.credited}
}

// askForCredit closes a consumer's window, and tells the gateway.
func (t *feedState) askForCredit(b []byte, consumer uint64) []byte {
	t.sent[consumer] = sentState{number: t.sent[consumer].number, bytes: rpc.MaxWindowBytes, full: true}
	return binary.AppendUvarint(append(b, rpc.ItemWindowFull), consumer)
}

// appendFull tells the gateway that a consumer has used up its byte limit (window), unless the gateway was already
// told.
func (t *feedState) appendFull(b []byte, consumer uint64, window int) []byte {
	was := t.sent[consumer]
	if was.full || window >= rpc.WindowBytes {
		return b
	}
	was.full = true
	t.sent[consumer] = was
	return binary.AppendUvarint(append(b, rpc.ItemWindowFull), consumer)
}

// renewWindows gives every consumer a new window. A gateway restarts its count of received bytes when the epoch rises,
// so it would never grant credit for the earlier bytes.
func (t *feedState) renewWindows() {
	for consumer, sent := range t.sent {
		t.sent[consumer] = sentState{number: sent.number}
		t.add(consumer)
	}
}

// pruneSent is how many entries feedState.sent may gain between two calls of prune. The map keeps growing because every
// basic.get is a new consumer.
const pruneSent = 1000

// prune forgets the consumers that the ledger no longer has.
func (t *feedState) prune(state *ledger.Ledger, broker int32) {
	if len(t.sent) < t.pruneAt {
		return
	}
	kept := map[uint64]sentState{}
	state.EachConsumer(broker, func(id uint64) {
		if n, ok := t.sent[id]; ok {
			kept[id] = n
		}
	})
	t.sent, t.pruneAt = kept, 2*len(kept)+pruneSent
}

func (t *feedState) add(consumer uint64) {
	if !t.isPending[consumer] {
		t.isPending[consumer] = true
		t.pending = append(t.pending, consumer)
	}
}

// resume marks the consumers of unsent deliveries as pending, so that the next answer includes those deliveries.
func (t *feedState) resume(rest []assigned) {
	for _, a := range rest {
		t.add(a.consumer)
	}
}

// assigned is a delivery to a consumer.
type assigned struct {
	consumer uint64
	ledger.Delivery
	annotations ledger.Annotations
	ended       bool // the delivery has ended, and only its number is sent
}

// appendUnsent appends a consumer's unsent deliveries, until the list has deliverAtOnce entries.
func (t *feedState) appendUnsent(list []assigned, state *ledger.Ledger, c ledger.Consumer) []assigned {
	last := t.sent[c.ID].number
	state.EachUnacked(c, last, func(d ledger.Delivery) bool {
		if len(list) == deliverAtOnce {
			t.add(c.ID)
			return false
		}
		list, last = append(list, assigned{consumer: c.ID, Delivery: d, annotations: state.Annotations(d.Offset)}), d.Number
		return true
	})
	// A delivery that has ended unseen has still used credit, which the gateway must grant again (rule Q23).
	if used := state.CreditUsed(c); used > last && !t.isPending[c.ID] {
		list = append(list, assigned{consumer: c.ID, Number: used, ended: true})
	}
	return list
}
