package gateway

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file has what happens while a writer waits for memory.

const (
	// waitCheck is the interval at which a wait is examined. Most waits end before the first time.
	waitCheck = 250 * time.Millisecond
	// giveUpAfter is how long an owner must have made no progress before its requests are refused instead of waiting,
	// in the protocols that can refuse one request and continue with the next. It is RocketMQ's send timeout.
	giveUpAfter = 3 * time.Second
	// probeAfter is the interval at which a client whose socket is not read is checked for having left.
	probeAfter = 3 * time.Second
)

// Input is a connection's account for what its client has partly sent. A *listener.Account implements it.
type Input interface {
	// Pause reports whether the gateway makes the reader wait, so that the client is not taken for one that stalls.
	Pause(paused bool)
	// WaitsFor names the owner for whose memory the reader waits, or nil after the wait.
	WaitsFor(*memory.Progress)
}

var errPublishesFull = refusal.Errorf(refusal.Unavailable,
	"the broker's memory for this destination is full of messages that are not stored yet")

// errExcused ends a wait after which the caller continues without room.
var errExcused = errors.New("gateway: the wait is excused")

// awaitShare takes bytes from the owner of t, which may be nil.
func (w *Writer) awaitShare(ctx context.Context, t *meta.Topic, owner *memory.Owner, bytes int64, p precedence) error {
	excused := func() bool { return p.due && owner.StalledFor() >= waitCheck && w.spare() > 0 }
	acquire := func(ctx context.Context) error {
		return owner.AcquireAgain(ctx, bytes, cmp.Or(w.refusedSince, p.asked))
	}
	began := time.Now()
	err := w.await(ctx, t, &owner.Progress, acquire, excused)
	if errors.Is(err, errExcused) {
		owner.Add(bytes)
		err = nil
	}

	// A writer that is refused keeps its place in the line for its next message.
	switch {
	case err == nil:
		w.refusedSince = time.Time{}
	case errors.Is(err, errPublishesFull) && w.refusedSince.IsZero():
		w.refusedSince = began
	}
	return err
}

// await runs a function that waits until an owner has room for a message to t, which may be nil. If the optional
// function excused returns true meanwhile, the result is errExcused.
func (w *Writer) await(
	ctx context.Context, t *meta.Topic, owner *memory.Progress, wait func(context.Context) error, excused func() bool,
) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if w.input != nil {
		w.input.Pause(true)
		w.input.WaitsFor(owner)
		defer w.input.Pause(false)
		defer w.input.WaitsFor(nil)
	}

	// A wait holds up the other requests of the connection, so it ends early where the protocol has an alternative.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience, began := w.s.traits.memoryPatience, time.Now()
	deadline := began.Add(patience)
	if began.Sub(w.gaveUp) <= patience { // The requests behind the one that has timed out must be served too.
		deadline = began
	}
	probed := began
	check := func() {
		if probe := w.s.client.Probe; probe != nil && w.input != nil && time.Since(probed) >= probeAfter {
			probed = time.Now()
			probe()
		}
		switch {
		case excused != nil && excused():
			cancel(errExcused)
		case patience == 0:
		case owner.StalledFor() >= giveUpAfter, !time.Now().Before(deadline):
			cancel(errPublishesFull)
		}
	}

	held := w.holdup(t)
	check()
	if ctx.Err() == nil {
		defer w.watch(held, check)()
		if wait(ctx) == nil {
			return nil
		}
	}

	switch cause := context.Cause(ctx); {
	case errors.Is(cause, errPublishesFull):
		if time.Since(began) >= patience {
			w.gaveUp = time.Now()
		}
		w.s.g.o.Memory.Holdups.Note(held)
		return cause
	case errors.Is(cause, errExcused):
		return cause
	}
	return ctx.Err()
}

// holdup describes a wait for room in t, which may be nil.
func (w *Writer) holdup(t *meta.Topic) holdup.Holdup {
	held := t.Holdup(holdup.Memory)
	held.Client = w.s.client.Connection
	return held
}

// watch calls check every waitCheck until the caller calls stop. From the first time on, the operator sees the wait.
func (w *Writer) watch(held holdup.Holdup, check func()) (stop func()) {
	var mu sync.Mutex // guards timer and unlist
	var timer *time.Timer
	var unlist func()

	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(waitCheck, func() {
		mu.Lock()
		defer mu.Unlock()
		if timer == nil {
			return
		}
		if unlist == nil {
			unlist = w.s.g.o.Memory.Holdups.Begin(held)
		}
		check()
		timer.Reset(waitCheck)
	})

	return func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
		if unlist != nil {
			unlist()
		}
	}
}
