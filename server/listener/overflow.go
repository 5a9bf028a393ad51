package listener

import (
	"slices"
	"time"
)

// This file decides which connections continue when the budget is full. Its methods require that the caller holds b.mu.

// nextOverflow chooses the waiter that continues outside the pool. The largest frees the most room. However, the
// smallest get that room, so under lasting overload the others would starve unless a long wait came first. A message
// takes its memory in several steps, so the wait counts from the first.
func (b *budget) nextOverflow() *Account {
	oldest := slices.MinFunc(b.waiters, func(x, y *waiter) int { return x.account.queued.Compare(y.account.queued) })
	if time.Since(oldest.account.queued) >= congestedTimeout {
		return oldest.account
	}
	return b.waiters[len(b.waiters)-1].account
}

// nextPassing chooses a waiter that passes b.overflow while the broker has paused that, or returns nil. Otherwise one
// AMQP message that waits for a slow queue would hold up all Kafka requests, and the reverse.
//
// The waiter may double the pool. The setting bounds the pool, so this is only for brokers with little memory. Their
// limit follows the measured memory, so a full pool is often slightly above it.
func (b *budget) nextPassing() *Account {
	if b.passing != nil || !b.overflow.paused() || b.pooled > b.limit+b.limit/4 || 2*b.limit > b.largest() {
		return nil
	}
	var oldest *waiter
	for _, w := range b.waiters {
		a := w.account
		size := max(w.needs, a.expected.Load())
		canFinish := a.feeds.Load() != b.overflow.feeds.Load() && !a.feedsFullPool() &&
			size <= b.limit && b.pooled-a.charged+size <= 2*b.limit
		if canFinish && (oldest == nil || a.queued.Before(oldest.account.queued)) {
			oldest = w
		}
	}
	if oldest == nil {
		return nil
	}
	return oldest.account
}
