package leader

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/rpc"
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

func TestPollsTakeTurnsInTheOrderOfTheirNumbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(&rpc.Client{Host: host.New(nil, nil)}, nil, nil, nil, 0)
		w := s.feedOf(7, 1, 1, 1)
		if s.feedOf(7, 1, 1, rpc.MaxPolls+1) != nil || s.feedOf(7, 1, 2, 2) != nil {
			t.Fatal("a poll beyond those in flight, or of an unknown feed, is accepted")
		}

		// The polls arrive in reverse.
		var served []uint64
		for poll := uint64(rpc.MaxPolls); poll > 0; poll-- {
			go func() {
				if s.feedOf(7, 1, 1, poll) != w || s.awaitTurn(t.Context(), w, poll) != nil {
					t.Errorf("poll %d is refused", poll)
				}
				served = append(served, poll)
				w.turnOf(poll + 1) <- struct{}{}
			}()
			synctest.Wait()
		}
		if len(served) != rpc.MaxPolls || !slices.IsSorted(served) {
			t.Fatalf("the polls were served in the order %v", served)
		}

		// A poll is served only once, and never after a lost one.
		if s.feedOf(7, 1, 1, rpc.MaxPolls) != nil {
			t.Error("a repeated poll is accepted")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if s.awaitTurn(ctx, w, rpc.MaxPolls+2) == nil {
			t.Error("a poll is served although its predecessor is missing")
		}
	})
}
