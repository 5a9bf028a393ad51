package gateway

import (
	"context"
	"math"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file bounds the memory for messages that are accepted but not yet stored: for each session by its window, and
// for the broker by the pool Publishes.

// The bounds of a window.
const (
	minWindow = 16 << 10
	maxWindow = 16<<20 - 2*sizeUnit // just below the largest size that a tag can carry
)

// Input is a connection's account for what its client has partly sent. While the gateway makes the reader wait, the
// client must not be taken for one that stalls. A *listener.Account implements it.
type Input interface {
	Pause(paused bool)
	Acquire(ctx context.Context, pool *memory.Pool, bytes int64) error
}

// Window returns the limit of the session's unstored bytes. The sessions of all protocols get equal shares of half the
// pool, so that the publishers of an unavailable queue leave room for the others.
func (s *Session) Window() int64 {
	if s.traits.window == 0 {
		return math.MaxInt64
	}
	share := s.g.o.Memory.Publishes.Limit() / 2 / max(1, s.g.windows.Load())
	return min(max(share, minWindow), s.traits.window)
}

// Unstored returns about how much memory the session's messages need while they await their outcomes.
func (s *Session) Unstored() int64 { return s.unstored.bytes.Load() }

// AwaitStored waits until the confirmers have received the outcomes of all the session's messages.
func (s *Session) AwaitStored(ctx context.Context) error { return s.unstored.await(ctx, 0) }

// AwaitRoom waits until a message of this size would fit, so that a front end can leave a large body in the socket. It
// keeps no reservation, because the client decides how long the body takes.
func (w *Writer) AwaitRoom(ctx context.Context, size int) error {
	reserved, err := w.reserve(ctx, size)
	w.release(reserved)
	return err
}

// reserve waits until the session and the broker have room for a message. The caller passes the result to release.
func (w *Writer) reserve(ctx context.Context, size int) (reserved int64, err error) {
	if w.s.traits.storesFromFrames {
		return 0, nil
	}
	if w.loaded > 0 {
		reserved = w.loaded
		w.loaded = 0
		return reserved, nil
	}
	if err := w.AwaitWindow(ctx); err != nil {
		return 0, err
	}

	pool, bytes := &w.s.g.o.Memory.Publishes, int64(size)
	small := size <= memory.Small
	switch {
	case small && !pool.Full(): // Most messages need not touch the shared counter.
		return 0, nil
	case pool.TryAcquire(bytes):
	case small && w.s.Unstored() == 0 && pool.Used() < 2*pool.Limit():
		// A client that waits for each confirm is not held up by a flood, or by a queue without a leader.
		pool.Add(bytes)
	case w.input != nil && w.s.traits.memoryPatience > 0:
		err = w.acquireOrGiveUp(ctx, pool, bytes)
	case w.input != nil:
		err = w.input.Acquire(ctx, pool, bytes)
	default:
		err = pool.Acquire(ctx, bytes)
	}
	if err != nil {
		return 0, err
	}
	return bytes, nil
}

func (w *Writer) release(reserved int64) {
	if reserved > 0 {
		w.s.g.o.Memory.Publishes.Release(reserved)
	}
}

// AwaitWindow is AwaitRoom for a front end that does not know the size of the next message.
func (w *Writer) AwaitWindow(ctx context.Context) error {
	window := w.s.Window()
	if w.s.Unstored() <= window {
		return nil
	}

	if w.input != nil {
		w.input.Pause(true)
		defer w.input.Pause(false)
	}
	return w.s.unstored.await(ctx, window)
}

var errPublishesFull = refusal.Errorf(refusal.Unavailable,
	"the broker's memory is full of messages that are not stored yet")

// acquireOrGiveUp waits for memory for a limited time. After it has given up, it refuses at once for as long again, so
// that the requests behind the waiting messages are served.
func (w *Writer) acquireOrGiveUp(ctx context.Context, pool *memory.Pool, bytes int64) error {
	patience := w.s.traits.memoryPatience
	if ctx.Err() != nil || time.Since(w.gaveUp) <= patience {
		return errPublishesFull
	}

	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if w.input.Acquire(ctx, pool, bytes) != nil {
		w.gaveUp = time.Now()
		return errPublishesFull
	}
	return nil
}

// Load gets a message for the writer's next write, such as a compressed one, whose size is known only when it is in
// memory. If there is no room for it then, Load drops it, waits, and loads it again. The caller must call Unload.
func Load[M any](ctx context.Context, w *Writer, load func() (m M, size int, err error)) (M, error) {
	var none M

	// A throttled client must not keep memory that others need.
	if err := w.s.awaitQuota(ctx, meta.QuotaProducerRate, w.s.produced.Pause); err != nil {
		return none, err
	}

	m, size, err := load()
	if err != nil {
		return none, err
	}
	if w.loaded, err = w.reserve(expired, size); err == nil {
		return m, nil
	}

	if w.loaded, err = w.reserve(ctx, size); err != nil {
		return none, err
	}
	m, _, err = load()
	return m, err
}

// Unload ends the reservation of Load, unless a write has done so.
func (w *Writer) Unload() {
	w.release(w.loaded)
	w.loaded = 0
}
