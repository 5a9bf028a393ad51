package listener

import (
	"cmp"
	"slices"
	"time"
)

// This file decides which connections lose their memory when the budget is full. Except for arbitrate, its methods
// require that the caller holds b.mu.

// evict frees the memory of an account, and ends its connection.
func (b *budget) evict(a *Account) {
	b.close(a)
	b.evictions.Add(1)
	end := a.evict
	go func() { // in a goroutine, because a front end's locks must not be taken under b.mu
		a.report()
		end()
	}()
}

// worthEvicting returns false for a pooled account that holds less than half the average. Evicting a small open
// transaction would harm a client and free almost nothing.
func (b *budget) worthEvicting(a *Account) bool {
	return a == b.overflow || 2*a.charged*int64(b.holders.Len()) >= b.pooled
}

// precedence compares two accounts' claims to memory. The result is positive if account a, which needs memory, wins
// over holder, and negative if holder wins. Of two client addresses, the address that holds less memory wins. Within
// one address, a connection that has already completed a large input wins, because clients that flood the broker are
// evicted and return on new connections.
func (b *budget) precedence(a, holder *Account) int {
	if a.host != holder.host {
		needs := a.due() - a.charged
		if held := b.byHost[a.host]; held != nil {
			needs += *held
		}
		return cmp.Compare(*holder.ofHost, needs)
	}
	switch proven := a.proven.Load(); {
	case proven == holder.proven.Load():
		return 0
	case proven:
		return 1
	}
	return -1
}

// makeRoom reports whether the memory that account a needs fits in the pool. If it does not fit and b.alertUntil has
// not passed, makeRoom evicts other connections to free memory. A connection can be evicted if it has lower precedence
// than account a. A connection that comes earlier in b.holders can also be evicted if it has stalled or has equal
// precedence.
func (b *budget) makeRoom(a *Account) bool {
	if b.fits(a, b.limit) {
		return true
	}
	now := time.Now()
	if now.After(b.alertUntil) {
		return false
	}
	// b.holders is ordered oldest first, so `older` is true until the loop reaches account a.
	older := true
	for place := b.holders.Front(); place != nil; {
		holder := place.Value.(*Account)
		place = place.Next()
		older = older && holder != a
		if holder == a || holder == b.overflow || holder.paused() || !b.worthEvicting(holder) {
			continue
		}
		switch precedence := b.precedence(a, holder); {
		case older && holder.stalled(stallTimeout):
			b.alertUntil = now.Add(alertTime)
		case precedence < 0, precedence == 0 && !older:
			continue
		}
		b.evict(holder)
		if b.fits(a, b.limit) {
			return true
		}
	}
	return false
}

// arbitrate evicts connections until no account is waiting for memory. It runs periodically while accounts are waiting.
func (b *budget) arbitrate() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.grant() // b.overflow may have been paused meanwhile
	now := time.Now()
	candidates := b.candidates()
	if slices.ContainsFunc(candidates, (*Account).heldUp) {
		b.congested, b.alertUntil = now, time.Time{}
	}
	// With little memory, even a few well-behaved clients fill the budget, so only a long stall starts evictions.
	suspect := b.limit >= b.largest()/2 || now.Before(b.alertUntil) ||
		slices.ContainsFunc(candidates, func(a *Account) bool { return a.stalled(congestedTimeout) })
	if now.Sub(b.congested) < congestedTimeout {
		b.evictDuringCongestion(candidates)
	} else if suspect {
		b.evictStalled(candidates, now)
	}
	b.timer = nil
	if len(b.waiters) > 0 {
		b.timer = time.AfterFunc(arbitrationInterval, b.arbitrate)
	}
}

// evictDuringCongestion applies while the budget is full because the broker is slow. Evictions would not make it
// faster, so clients wait. The exception is input for a stuck destination, which must not block other input.
func (b *budget) evictDuringCongestion(candidates []*Account) {
	couldContinue := func(w *waiter) bool { return !w.account.Stuck() }
	for _, a := range candidates {
		if !a.Stuck() && !a.stalled(congestedTimeout) {
			continue
		}
		if !slices.ContainsFunc(b.waiters, couldContinue) {
			return
		}
		b.evict(a)
		b.grant()
	}
}

// evictStalled evicts stalled and oversized connections.
func (b *budget) evictStalled(candidates []*Account, now time.Time) {
	for _, a := range candidates {
		if len(b.waiters) == 0 {
			break
		}
		next := b.waiters[0]
		hog := now.Sub(next.since) >= stallTimeout && b.precedence(next.account, a) >= 0 &&
			a.charged >= hogFactor*max(next.needs, next.account.expected.Load(), 1<<20)
		if a.stalled(stallTimeout) || hog {
			b.alertUntil = now.Add(alertTime)
			b.evict(a)
			b.grant()
		}
	}
	for _, w := range slices.Clone(b.waiters) {
		if w.account.waiter == w && b.makeRoom(w.account) {
			b.admit(w.account)
		}
	}
}

// candidates returns the accounts that are worth evicting, the oldest input first.
func (b *budget) candidates() []*Account {
	var accounts []*Account
	for place := b.holders.Front(); place != nil; place = place.Next() {
		if a := place.Value.(*Account); b.worthEvicting(a) {
			accounts = append(accounts, a)
		}
	}
	return accounts
}
