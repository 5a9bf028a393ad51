package memory

import (
	"sync/atomic"
	"time"
)

// This file keeps a pool of writes usable while some of them cannot commit, for example because a hung disk has taken a
// partition's majority. Raft may still read such entries, so they cannot move to files. The pool Appends counts them
// too, and its share pays for their memory while they are set aside here.

// stallCheck is the interval at which an owner is examined while it holds bytes that it got from a crowded pool.
const stallCheck = Patience / 4

// stall is the state of one owner.
type stall struct {
	watched atomic.Bool  // a check is scheduled
	aside   atomic.Int64 // the part of the owner's bytes that is set aside; changes under the pool's lock
}

// watchStall schedules a check, unless one is scheduled.
func (o *Owner) watchStall() {
	if o.stall.watched.CompareAndSwap(false, true) {
		time.AfterFunc(stallCheck, o.checkStall)
	}
}

// checkStall sets the bytes of a stalled owner aside, and repeats until the owner holds nothing.
func (o *Owner) checkStall() {
	o.stall.watched.Store(false)

	p := o.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	aside := o.stall.aside.Load()
	if o.StalledFor() >= Patience {
		// A second pool's size may be set aside, but both together must stay below the ceiling, which is a setting.
		allowance := min(p.Limit(), p.ceiling-p.Limit())
		aside += max(allowance-p.aside.Load(), 0)
	}
	o.setAsideLocked(aside)
	p.admitLocked()

	// A concurrent Withdraw may have missed the bytes that were just set aside. The next check then takes them back.
	if o.Held() > 0 || o.stall.aside.Load() > 0 {
		o.watchStall()
	}
}

// setAsideLocked changes how many bytes of the owner are set aside, up to what it holds.
func (o *Owner) setAsideLocked(bytes int64) {
	bytes = max(min(bytes, o.Held()), 0)
	change := bytes - o.stall.aside.Swap(bytes)
	o.pool.aside.Add(change)
	o.pool.used.Add(-change)
	if o.team != nil {
		o.team.aside.Add(change)
	}
}
