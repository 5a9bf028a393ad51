package queue

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/queue/ledger"
)

// lead is one leadership of this broker over a partition of a queue. It logs commands, and delivers what the ledger assigns.
type lead struct {
	*machine
	log   *partition.Partition
	epoch int32
	began time.Time
	ctx   context.Context // ends with the leadership
	end   context.CancelFunc

	messages messages
	tending  tending
	screened screening
	letters  letters
	oldest   oldest
	meter    meter

	relocation relocation

	admission iolock.Mutex // see room

	commandMu sync.Mutex // guards waiting and logging
	waiting   []*proposal
	logging   bool

	detaching atomic.Bool // detachSilent's commands are on their way

	verifyMu sync.Mutex
	verified time.Time // when a majority last confirmed this leadership, or it began
}

// proposal is a group of commands that a frame takes whole, and in order.
type proposal struct {
	commands []ledger.Command
	alone    bool // its frame has no other commands, so that removed counts theirs
	removed  int64
	done     chan error
}

var errNotLeader = errors.New("queue: this broker does not lead the queue")

func newLead(m *machine, p *partition.Partition, epoch int32) *lead {
	l := &lead{machine: m, log: p, epoch: epoch, began: time.Now()}
	l.verified = l.began
	l.messages.parser = l.parser()
	l.ctx, l.end = context.WithCancel(m.s.ctx)
	return l
}

// leads says whether the leadership goes on. The Raft group ends it when no majority answers for the length of the leader's lease.
func (l *lead) leads() bool {
	epoch, ok := l.log.Leading()
	return ok && epoch == l.epoch && l.ctx.Err() == nil
}

// verify asks a majority whether the leadership goes on.
func (l *lead) verify(ctx context.Context) error {
	asked := time.Now()
	if err := l.log.VerifyLeader(ctx); err != nil || !l.leads() {
		return errNotLeader
	}
	l.verifyMu.Lock()
	l.verified = asked
	l.verifyMu.Unlock()
	return nil
}

func (l *lead) verifiedSince(t time.Time) bool {
	l.verifyMu.Lock()
	defer l.verifyMu.Unlock()
	return !l.verified.Before(t)
}

// propose logs commands and returns when they are applied here. After an error this leadership may be over, and the commands may have been
// logged all the same. Commands that wait at the same time share a frame: the next one is logged when the one before is committed.
func (l *lead) propose(p *proposal) error {
	l.submit(p)
	select {
	case err := <-p.done:
		return err
	case <-l.ctx.Done():
		return errNotLeader
	}
}

// submit has commands logged, after those that were submitted before.
func (l *lead) submit(p *proposal) {
	p.done = make(chan error, 1)
	l.commandMu.Lock()
	l.waiting = append(l.waiting, p)
	start := !l.logging
	l.logging = true
	l.commandMu.Unlock()
	if start {
		l.s.wg.Go(l.logWaiting)
	}
}

func (l *lead) logWaiting() {
	var commands []ledger.Command
	var frame []byte
	for {
		l.commandMu.Lock()
		n := 0
		for commands = commands[:0]; n < len(l.waiting); n++ {
			if w := l.waiting[n]; w.alone && n > 0 || len(commands) > maxGathered {
				break
			}
			commands = append(commands, l.waiting[n].commands...)
			if l.waiting[n].alone {
				n++
				break
			}
		}
		some := l.waiting[:n:n]
		l.waiting = l.waiting[n:]
		if n == 0 {
			l.waiting, l.logging = nil, false
			l.commandMu.Unlock()
			return
		}
		l.commandMu.Unlock()
		var err error
		var removed int64
		for rest, first := commands, true; (first || len(rest) > 0) && err == nil; first = false {
			var took int
			l.mu.Lock()
			frame, took = l.ledger.AppendFrame(frame[:0], l.frameTime(), rest)
			l.mu.Unlock()
			rest = rest[took:]
			r := l.log.ProposeIn(l.epoch, frame, commandTimeout).Result()
			if count, ok := r.Response.(int64); ok {
				removed += count
			}
			err = r.Err
		}
		for _, p := range some {
			p.removed = removed
			p.done <- err
		}
	}
}

const (
	// maxGathered is the number of commands at which a frame takes no further group.
	maxGathered = 10_000
	// commandTimeout bounds the wait for the commit of a frame. The gateway sends its commands again.
	commandTimeout = 30 * time.Second
	// silentMargin, the leader's lease and freshFor add up to the time for which a leader waits for a sign of a gateway before it gives its
	// messages to others: 10 s by default. By then no message reaches a client whose broker was told of it by an earlier leader (rule Q3).
	silentMargin = 2 * time.Second
)

// detachSilent ends the sessions of brokers from which nothing was heard, and of processes that have ended.
func (l *lead) detachSilent(now time.Time) {
	if l.detaching.Load() {
		return
	}
	var commands []ledger.Command
	l.view(func(book *ledger.Ledger) {
		book.EachSession(func(s ledger.Session, open bool) {
			if !open {
				return
			}
			outcome := ledger.Released // the clients may still work on their messages: no failure of theirs
			heard, run := l.s.heard(s.Broker)
			if run < runOf(s.Number) {
				heard = time.Time{} // that was another process, whose clock may have been set back
			}
			switch {
			case run > runOf(s.Number) || l.s.node.Ended(s.Broker):
				outcome = ledger.Modified
			case now.Sub(latest(heard, l.began)) < l.s.node.LeaderLease()+freshFor+silentMargin:
				return
			default:
				l.s.log.Warn("A broker is silent: the messages of its consumers return to the queue", "queue", l.queue, "silent", s.Broker)
			}
			commands = append(commands, ledger.Command{Kind: ledger.Detach, Session: s, Outcome: outcome})
		})
	})
	if len(commands) > 0 {
		l.s.log.Info("A broker's consumers are gone: their messages return to the queue", "queue", l.queue, "sessions", len(commands))
		l.detaching.Store(true)
		l.s.wg.Go(func() {
			_ = l.propose(&proposal{commands: commands}) // a later look finds what is left
			l.detaching.Store(false)
		})
	}
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
