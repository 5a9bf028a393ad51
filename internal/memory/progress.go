package memory

import (
	"sync/atomic"
	"time"
)

// Progress counts the bytes that wait for something, and knows when that something has last finished any. It affects no
// pool by itself. Its zero value is ready, and its methods are safe for concurrent use.
type Progress struct {
	held  atomic.Int64
	began atomic.Int64 // when held last rose from 0
	done  atomic.Int64 // when Done was last called
	team  *team        // also counts the bytes; may be nil; constant
}

// A step of this clock misjudges an owner only until its next release.
func now() int64 { return time.Now().UnixNano() }

func since(t int64) time.Duration { return time.Duration(now() - t).Abs() }

// Held returns the bytes that wait.
func (p *Progress) Held() int64 { return p.held.Load() }

// Hold changes the bytes that wait, without progress. On an Owner, it is for memory that several owners share and the
// pool counts once. Its waiting requests see a decrease with the next Release or Withdraw.
func (p *Progress) Hold(bytes int64) {
	if bytes > 0 && p.held.Load() == 0 {
		p.began.Store(now())
	}
	p.add(bytes)
}

func (p *Progress) add(bytes int64) {
	p.held.Add(bytes)
	if p.team != nil {
		p.team.held.Add(bytes)
	}
}

// Done subtracts bytes whose work is finished.
func (p *Progress) Done(bytes int64) {
	p.done.Store(now())
	p.add(-bytes)
}

// Stuck reports whether bytes wait, and none were finished within Patience. That is also so while the first request is
// under way, so an owner must make progress before it gets much of a crowded pool.
func (p *Progress) Stuck() bool { return p.held.Load() > 0 && since(p.done.Load()) > Patience }

// StalledFor returns how long bytes have waited without any being finished.
func (p *Progress) StalledFor() time.Duration {
	if p.held.Load() == 0 {
		return 0
	}
	return p.unchangedFor()
}

func (p *Progress) unchangedFor() time.Duration {
	return min(since(p.began.Load()), since(p.done.Load()))
}
