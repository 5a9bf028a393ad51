package listener

import "time"

// This file decides whether the partial input of a connection makes progress. Front ends report to it for each read or frame, so its exported
// methods take no lock. Concurrent calls may miscount the bytes of one call, which only moves the next progress slightly.

// clock returns monotonic nanoseconds. It never returns 0.
func (b *budget) clock() int64 { return int64(time.Since(b.started)) + 1 }

// Expect tells the announced size of the input that is arriving. It reserves nothing. A connection that waits for memory does not have others evicted
// for input that is about as large as its own will be.
func (a *Account) Expect(size int) { a.expected.Store(int64(size)) }

// Received reports that n more bytes have arrived in memory that was taken before. It counts as progress.
func (a *Account) Received(n int) {
	if held := a.held.Load(); held > allowance && a.arrived.Add(int64(n)) >= held/progressShare {
		a.arrived.Store(0)
		a.progressed.Store(a.b.clock())
	}
}

// Consumed reports that n received bytes are no longer partial input. A protocol that interleaves messages calls it after Release, so that
// complete messages do not count as progress of a stalled one. The deficit is limited to what the account still holds; otherwise a large
// message would hide the progress of the next one.
func (a *Account) Consumed(n int) {
	if n > allowance {
		a.proven.Store(true)
	}
	if floor := -a.held.Load(); n > 0 && a.arrived.Add(-int64(n)) < floor {
		a.arrived.Store(floor)
	}
}

// Pause reports whether the broker itself keeps the input waiting. That time does not count against the client, but the time before it still
// does, so a client gains nothing by causing short pauses.
func (a *Account) Pause(paused bool) {
	switch since := a.pausedAt.Load(); {
	case paused && since == 0:
		a.pausedAt.Store(a.b.clock())
	case !paused && since != 0:
		now := a.b.clock()
		a.progressed.Store(min(now, a.progressed.Load()+now-since))
		a.pausedAt.Store(0) // last, so that stalled never sees the old time of a running account
	}
}

func (a *Account) paused() bool { return a.pausedAt.Load() != 0 }

// gain notes that the charge has grown or shrunk. A client cannot feign progress by sending other, complete messages, because releasing them
// cancels their gain. The caller holds b.mu.
func (a *Account) gain(n int64) {
	a.gained += n
	if n > 0 && a.gained >= a.charged/progressShare {
		a.gained = 0
		a.progressed.Store(a.b.clock())
	}
}

// stalled reports whether the client has kept its input waiting for too long. The caller holds b.mu.
func (a *Account) stalled() bool {
	return a.waiter == nil && !a.paused() && time.Duration(a.b.clock()-a.progressed.Load()) >= stallTimeout
}
