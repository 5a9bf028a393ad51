package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/rpc"
)

// Leadership is one leadership of this broker over a partition of a queue. It logs commands, and delivers what the ledger assigns.
type Leadership struct {
	*Replica
	log   *partition.Partition
	epoch int32
	began time.Time
	ctx   context.Context // ends with the leadership
	end   context.CancelFunc

	messages    messageCache
	maintenance maintenance
	admitter    admitter
	republisher republisher
	oldest      oldestCache
	meter       meter

	relocation relocation

	appendMu iolock.Mutex // see room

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

func newLeadership(m *Replica, p *partition.Partition, epoch int32) *Leadership {
	l := &Leadership{Replica: m, log: p, epoch: epoch, began: time.Now()}
	l.verified = l.began
	l.messages.parser = l.parser()
	l.ctx, l.end = context.WithCancel(m.s.Ctx)
	return l
}

// Active says whether the leadership goes on. The Raft group ends it when no majority answers for the length of the leader's lease.
func (l *Leadership) Active() bool {
	epoch, ok := l.log.Leading()
	return ok && epoch == l.epoch && l.ctx.Err() == nil
}

// Context returns a context that ends with the leadership.
func (l *Leadership) Context() context.Context { return l.ctx }

// Remove removes the messages in the given offset ranges that no consumer holds, and returns how many there were.
func (l *Leadership) Remove(ranges ...ledger.Range) (removed int64, err error) {
	p := &proposal{alone: true, commands: []ledger.Command{{Kind: ledger.Remove, Reason: ledger.ReasonPurged, Ranges: ranges}}}
	if err := l.propose(p); err != nil {
		return 0, err
	}
	return p.removed, nil
}

// verify asks a majority whether the leadership goes on.
func (l *Leadership) verify(ctx context.Context) error {
	asked := time.Now()
	if err := l.log.VerifyLeader(ctx); err != nil || !l.Active() {
		return rpc.ErrNotLeader
	}
	l.verifyMu.Lock()
	l.verified = asked
	l.verifyMu.Unlock()
	return nil
}

func (l *Leadership) verifiedSince(t time.Time) bool {
	l.verifyMu.Lock()
	defer l.verifyMu.Unlock()
	return !l.verified.Before(t)
}

// propose logs commands and returns when they are applied here. After an error this leadership may be over, and the commands may have been
// logged all the same. Commands that wait at the same time share a frame: the next one is logged when the one before is committed.
func (l *Leadership) propose(p *proposal) error {
	l.submit(p)
	select {
	case err := <-p.done:
		return err
	case <-l.ctx.Done():
		return rpc.ErrNotLeader
	}
}

// submit has commands logged, after those that were submitted before.
func (l *Leadership) submit(p *proposal) {
	p.done = make(chan error, 1)
	l.commandMu.Lock()
	l.waiting = append(l.waiting, p)
	start := !l.logging
	l.logging = true
	l.commandMu.Unlock()
	if start {
		l.s.Go(l.logWaiting)
	}
}

func (l *Leadership) logWaiting() {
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

// clock is the time by which a leader decides. A leader without the metadata lease decides nothing by it, because a policy may have changed.
func (l *Leadership) clock() (ms int64, trusted bool) {
	ms, trusted = l.s.Clock()
	return ms, trusted && l.s.Node.Leased()
}

// frameTime is the time of a new frame. Without a trusted clock the ledger's time stands still.
func (l *Leadership) frameTime() int64 {
	if now, trusted := l.clock(); trusted {
		return now
	}
	return 0
}
