package leader

import (
	"slices"
	"testing"
)

// A credit can arrive while an answer is collected from other partitions. Its partition gets only one turn, so a credit
// that is applied after that turn would leave the consumer without messages.
func TestCreditIsAppliedBeforeItsPartitionHasItsTurn(t *testing.T) {
	const gateway, session, consumer = 1, 2, 3
	s, w, busy, waiting := &Leaders{}, newFeed(gateway, 1, 1), &Leadership{}, &Leadership{}
	s.feedList.Store(&[]*deliveryFeed{w})
	state := newFeedState(session)
	state.sent[consumer] = sentState{number: 9, bytes: 1 << 20, full: true}
	w.queues[waiting] = state

	w.markDirty(busy)
	first := w.next()
	s.grantCredit(gateway, credit{waiting, session, consumer, 9})
	if first != busy || w.next() != waiting {
		t.Fatal("the partitions have their turns in the wrong order")
	}
	if state.sent[consumer] != (sentState{number: 9}) || !slices.Contains(state.pending, consumer) {
		t.Errorf("the consumer still waits: %+v", state)
	}
}
