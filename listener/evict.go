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
	go func() { // the front end's locks come before the budget's
		a.report()
		end()
	}()
}

// worthEvicting spares accounts below half the average: evicting a small open transaction would harm a client and free next to nothing.
func (b *budget) worthEvicting(a *Account) bool {
	return a == b.overflow || 2*a.charged*int64(b.holders.Len()) >= b.pooled
}

// precedence is positive if a, which needs memory, has a better claim to it than holder, and negative if holder has the
// better claim. Between addresses, the one that holds less comes first. Within one address, a connection that has
// completed large input before comes first, because clients that flood the broker are evicted and have to reconnect.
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

// makeRoom reports whether the pool has room for an account. On alert, it first evicts other input if necessary: input
// of lower precedence, and older input that has stalled or has the same precedence.
func (b *budget) makeRoom(a *Account) bool {
	if b.fits(a, b.limit) {
		return true
	}
	now := time.Now()
	if now.After(b.alertUntil) {
		return false
	}
	older := true // whether the input at place is older than that of a
	for place := b.holders.Front(); place != nil; {
		holder := place.Value.(*Account)
		place = place.Next()
		older = older && holder != a
		if holder == a || holder == b.overflow || holder.paused() || !b.worthEvicting(holder) {
			continue
		}
		switch precedence := b.precedence(a, holder); {
		case older && holder.stalled():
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

// arbitrate evicts connections as long as that serves a waiter. It runs periodically while there are waiters.
func (b *budget) arbitrate() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	for _, a := range b.candidates() {
		if len(b.waiters) == 0 {
			break
		}
		next := b.waiters[0]
		hog := now.Sub(next.since) >= stallTimeout && b.precedence(next.account, a) >= 0 &&
			a.charged >= hogFactor*max(next.needs, next.account.expected.Load(), 1<<20)
		if a.stalled() || hog {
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
	b.timer = nil
	if len(b.waiters) > 0 {
		b.timer = time.AfterFunc(arbitrationInterval, b.arbitrate)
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
