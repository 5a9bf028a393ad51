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
	if state.sent[consumer] != (sentState{number: 9, credited: true}) || !slices.Contains(state.pending, consumer) {
		t.Errorf("the consumer still waits: %+v", state)
	}
}

func TestElectedEpochRisesOnlyAfterAGap(t *testing.T) {
	var elected electedEpochs
	for _, step := range []struct{ won, want int32 }{{1, 1}, {2, 1}, {2, 1}, {3, 1}, {5, 5}, {3, 5}, {6, 5}} {
		if got := elected.add(step.won); got != step.want {
			t.Errorf("after the election in epoch %d, gateways get epoch %d, want %d", step.won, got, step.want)
		}
	}

	// A stand-in that accepted the credit for another leader would leave that leader waiting.
	for epoch, want := range map[int32]bool{0: false, 1: true, 5: true, 7: false} {
		if got := elected.spans(epoch); got != want {
			t.Errorf("a credit for epoch %d is accepted: %t, want %t", epoch, got, want)
		}
	}
}
