package consumer

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// sentPoll is a poll whose answer has not been processed.
type sentPoll struct {
	request   []byte
	sent      time.Time
	roundTrip time.Duration // of the network

	done   chan struct{} // closed when the fields below are set
	answer []byte
	err    error
}

// run polls until ctx ends.
func (k *deliveryPoller) run(ctx context.Context) {
	pause := host.Backoff()
	for ctx.Err() == nil {
		if k.follow(ctx, &pause) != nil && k.s.Sleep(pause.Next()) != nil {
			return
		}
	}
}

// follow opens a feed, in which the leader sends the state of every queue again. It processes the answers in order,
// until a new feed is needed.
func (k *deliveryPoller) follow(ctx context.Context, pause *retry.Backoff) error {
	k.incarnation, k.feed, k.poll = k.s.Incarnation.Load(), rand.Uint64(), 0
	k.size = rpc.AnswerSize{} // The last answer may have been too large to arrive in time.

	var polls []*sentPoll
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		for _, p := range polls {
			<-p.done
		}
	}()

	for wanted := 1; ; {
		// After a long gap between polls, the leader may have requeued this broker's messages.
		now := time.Now()
		if k.incarnation != k.s.Incarnation.Load() || k.poll > 0 && now.Sub(k.sent) >= rpc.FreshFor {
			return nil
		}
		polls = k.send(ctx, polls, wanted, now)

		// Wait for the oldest poll.
		p := polls[0]
		polls = slices.Delete(polls, 0, 1)
		<-p.done
		if p.err != nil {
			return p.err
		}
		if len(p.answer) == 9 && p.answer[0] == rpc.ItemRestart {
			k.s.raiseIncarnation(binary.BigEndian.Uint64(p.answer[1:]) << rpc.SessionBits)
			return nil
		}

		// Pass on its deliveries.
		k.size.Observe(len(p.answer), time.Since(p.sent), p.roundTrip)
		if err := k.receive(p.answer); err != nil {
			return err
		}
		pause.Reset()
		k.s.pollAnswered(k.node, k.feed, p.sent)
		wanted = k.pollsAfter(p.answer)
	}
}

// pollsAfter returns how many polls should be in flight. With several, the leader reads further messages while earlier
// ones travel. They are worth their cost only for full answers that arrive quickly, and with memory to spare.
func (k *deliveryPoller) pollsAfter(answer []byte) int {
	if len(answer) < rpc.MinAnswerBytes || k.size.Slow() || k.s.window() < rpc.WindowBytes {
		return 1
	}
	return rpc.MaxPolls
}

// send adds polls until the wanted number is in flight. A single poll needs no goroutine, and is answered on return.
func (k *deliveryPoller) send(ctx context.Context, polls []*sentPoll, wanted int, now time.Time) []*sentPoll {
	for len(polls) < wanted {
		p := k.nextPoll(now)
		polls = append(polls, p)
		if wanted == 1 {
			k.call(ctx, p)
		} else {
			go k.call(ctx, p)
		}
	}
	return polls
}

func (k *deliveryPoller) nextPoll(now time.Time) *sentPoll {
	k.poll++
	k.sent = now

	// The answers in flight may fill half of the window, which leaves room for more while credit is on its way.
	roundTrip := k.s.Node.RoundTrip(k.node)
	window := windowIn(k.s.buffered, rpc.WindowFor(roundTrip))
	poll := rpc.Poll{
		Incarnation: k.incarnation, Feed: k.feed, Number: k.poll,
		Window: window, AnswerBytes: k.size.Bytes(window / 2 / rpc.MaxPolls),
	}
	return &sentPoll{request: poll.Encode(), sent: k.sent, roundTrip: roundTrip, done: make(chan struct{})}
}

func (k *deliveryPoller) call(ctx context.Context, p *sentPoll) {
	defer close(p.done)
	ctx, cancel := context.WithTimeout(ctx, rpc.PollTime+rpc.FreshFor)
	defer cancel()
	p.answer, p.err = k.s.Node.Call(ctx, k.node, clusterwire.KindDeliver, p.request)
}
