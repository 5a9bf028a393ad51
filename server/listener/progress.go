package listener

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
)

// This file decides whether the partial input of a connection makes progress. Front ends call its exported methods for
// each read or frame, so these methods take no lock. Concurrent calls may miscount the bytes of one call, which only
// shifts the time at which progress is next recorded.

// clock returns monotonic nanoseconds. It never returns 0.
func (b *budget) clock() int64 { return int64(time.Since(b.started)) + 1 }

// Expect records the announced size of the input that is arriving. It reserves nothing. While this connection waits for
// memory, other connections are not evicted merely for holding input of about that size.
func (a *Account) Expect(size int) { a.expected.Store(int64(size)) }

// Feeds names the pool into which the input moves when it is complete.
func (a *Account) Feeds(pool *memory.Pool) { a.feeds.Store(pool) }

// WaitsFor names the owner for whose memory the input waits, or nil after the wait.
func (a *Account) WaitsFor(owner *memory.Progress) { a.waitsFor.Store(owner) }

// StalledFor returns how long the owner for which the input waits has made no progress.
func (a *Account) StalledFor() time.Duration {
	if owner := a.waitsFor.Load(); owner != nil {
		return owner.StalledFor()
	}
	return 0
}

// Acquire takes bytes from a later pool. The account is paused while it waits.
func (a *Account) Acquire(ctx context.Context, owner *memory.Owner, bytes int64) error {
	if owner.TryAcquire(bytes) {
		return nil
	}
	if !a.paused() {
		a.Pause(true)
		defer a.Pause(false)
	}

	a.WaitsFor(&owner.Progress)
	defer a.WaitsFor(nil)
	return owner.Acquire(ctx, bytes)
}

// heldUp reports whether the input is complete, and waits for room in the next pool.
func (a *Account) heldUp() bool {
	pool := a.feeds.Load()
	return a.paused() && pool != nil && pool.Crowded()
}

func (a *Account) feedsFullPool() bool {
	pool := a.feeds.Load()
	return pool != nil && pool.Full()
}

// Stuck reports whether waiting is unlikely to help, because the input's destination or next pool accepts nothing.
func (a *Account) Stuck() bool {
	pool := a.feeds.Load()
	return a.StalledFor() >= memory.StuckAfter || (pool != nil && pool.Stuck())
}

// Received reports that n more bytes have arrived in memory that was taken before. It counts as progress.
func (a *Account) Received(n int) {
	if held := a.held.Load(); held > allowance && a.arrived.Add(int64(n)) >= held/progressShare {
		a.arrived.Store(0)
		a.progressed.Store(a.b.clock())
	}
}

// Consumed reports that n received bytes are no longer partial input. A protocol that interleaves messages calls it
// after Release, so that complete messages do not count as progress of a stalled message. The count a.arrived may
// become negative, but by no more than the account still holds. Otherwise a large message would hide the progress of
// the next message.
func (a *Account) Consumed(n int) {
	if n > allowance {
		a.proven.Store(true)
	}
	if floor := -a.held.Load(); n > 0 && a.arrived.Add(-int64(n)) < floor {
		a.arrived.Store(floor)
	}
}

// Pause records whether the broker itself is delaying the input. Paused time does not count toward stallTimeout. The
// time before the pause still counts, so a client gains nothing by causing short pauses.
func (a *Account) Pause(paused bool) {
	switch since := a.pausedAt.Load(); {
	case paused && since == 0:
		a.pausedAt.Store(a.b.clock())
	case !paused && since != 0:
		now := a.b.clock()
		a.progressed.Store(min(now, a.progressed.Load()+now-since))
		a.pausedAt.Store(0) // cleared last, so that a.stalled never sees an outdated progress time
	}
}

func (a *Account) paused() bool { return a.pausedAt.Load() != 0 }

// gain records a change of n bytes in a.charged. Enough growth counts as progress. A client cannot feign progress by
// sending other, complete messages, because releasing them cancels the growth. The caller holds b.mu.
func (a *Account) gain(n int64) {
	a.gained += n
	if n > 0 && a.gained >= a.charged/progressShare {
		a.gained = 0
		a.progressed.Store(a.b.clock())
	}
}

// stalled reports whether the client has made no progress for the given time. The caller holds b.mu.
func (a *Account) stalled(timeout time.Duration) bool {
	return a.waiter == nil && !a.paused() && time.Duration(a.b.clock()-a.progressed.Load()) >= timeout
}
