package leader

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// One answer may take 1/answerShare of what is free in the pool Answers.
const answerShare = 16

// serveDeliver answers a gateway's poll.
func (s *Leaders) serveDeliver(ctx context.Context, from int32, request []byte) ([]byte, error) {
	poll, err := rpc.ReadPoll(request)
	if err != nil {
		return nil, err
	}
	timer := time.NewTimer(rpc.PollTime)
	defer timer.Stop()

	// Find the feed, or tell the gateway to open a new one.
	latest := s.noteContact(from, poll.Incarnation)
	restart := binary.BigEndian.AppendUint64([]byte{rpc.ItemRestart}, latest)
	if poll.Incarnation < latest {
		return restart, nil
	}
	w := s.feedOf(from, poll.Incarnation, poll.Feed, poll.Number)
	if w == nil {
		return restart, nil
	}

	// Wait for the earlier polls, which may arrive later than this one.
	if err := s.awaitTurn(ctx, w, poll.Number); err != nil {
		return nil, err
	}
	defer func() { w.turnOf(poll.Number + 1) <- struct{}{} }()
	w.limit = s.answerLimit(poll.AnswerBytes)

	// Answer as soon as there is news.
	for {
		answer := w.collect(poll.Window)
		if s.predatesPause(w) {
			return restart, nil
		}
		if len(answer) > 0 {
			return answer, nil
		}
		select {
		case <-w.wake:
		case <-timer.C:
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.Ctx.Done():
			return nil, host.ErrStopping
		}
	}
}

// turnOf returns the channel on which a poll gets its turn from the previous one. A feed has only one turn to pass on,
// so sending never blocks.
func (w *deliveryFeed) turnOf(poll uint64) chan struct{} { return w.turns[poll%rpc.MaxPolls] }

// awaitTurn returns when the previous poll is answered. If that poll was lost, ctx ends first.
func (s *Leaders) awaitTurn(ctx context.Context, w *deliveryFeed, poll uint64) error {
	select {
	case <-w.turnOf(poll):
	case <-ctx.Done():
		return ctx.Err()
	case <-s.Ctx.Done():
		return host.ErrStopping
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	w.poll = poll
	return nil
}

// answerLimit returns how much of the size that a gateway has asked for this broker's memory allows.
func (s *Leaders) answerLimit(wanted int) int {
	return max(min(wanted, int(s.Memory.Answers.Free()/answerShare)), rpc.MinAnswerBytes)
}

// feedOf returns the feed to which a poll belongs, or nil if the gateway must open a new one.
func (s *Leaders) feedOf(broker int32, run, id, poll uint64) *deliveryFeed {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.feeds[broker]
	switch {
	case w != nil && w.id == id && poll > w.poll && poll <= w.poll+rpc.MaxPolls:
		return w
	case poll != 1:
		return nil
	}

	if w != nil {
		w.replaced.Store(true)
	}
	w = newFeed(broker, run, id)
	s.feeds[broker] = w
	s.feedList.Store(new(slices.Collect(maps.Values(s.feeds))))
	for _, l := range s.leaderships {
		w.markDirty(l)
	}
	return w
}
