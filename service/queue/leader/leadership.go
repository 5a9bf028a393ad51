package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Leadership is one period in which this broker leads a partition of a queue. It logs ledger commands, and delivers the
// messages that the ledger assigns. It continues while the partition sleeps, and a command wakes the partition. Its
// exported methods may be called concurrently.
type Leadership struct {
	*Replica
	log   *partition.Partition
	epoch int32 // the leader epoch at the beginning
	began time.Time
	ctx   context.Context // ends when this broker stops being the leader
	end   context.CancelFunc

	messages    messageCache
	maintenance maintenance
	admitter    admitter
	lineage     lineage
	republisher republisher
	oldest      oldestCache
	meter       meter

	relocation relocation
	lastImage  atomic.Pointer[knownImage]

	appendMu iolock.Mutex // serializes appends to a queue with an exact limit; see fittingPrefix

	commandMu sync.Mutex // guards l.waiting and l.logging
	waiting   []*proposal
	logging   bool

	detaching atomic.Bool // the commands of detachSilent are in flight
	waking    atomic.Bool // the goroutine of wakeToDeliver is running
	elected   electedEpochs
	// quietVisits counts the visits of Maintain since the last call of l.touch. It is unvisited while l is idle.
	quietVisits atomic.Int32

	verifyMu sync.Mutex
	verified time.Time // when this period began or a majority last confirmed the leader; guarded by verifyMu
}

// proposal is a group of commands that are logged together, in order.
type proposal struct {
	commands []ledger.Command
	alone    bool // log the commands in a frame of their own, so that p.removed is exact
	removed  int64
	done     chan error
}

func newLeadership(m *Replica, p *partition.Partition, epoch int32) *Leadership {
	l := &Leadership{Replica: m, log: p, epoch: epoch, began: time.Now()}
	l.verified = l.began
	l.quietVisits.Store(unvisited)
	l.messages.parser = l.parser()
	l.messages.idle.Store(-1)
	l.ctx, l.end = context.WithCancel(m.s.Ctx)
	return l
}

// Active reports whether this period continues. While the partition is awake, a leader steps down when no majority has
// answered for the duration of the leader lease. The leader of a sleeping partition has no lease.
func (l *Leadership) Active() bool {
	return l.log.LeadsSince(l.epoch) && l.ctx.Err() == nil
}

// Context returns a context that ends when this broker stops being the leader.
func (l *Leadership) Context() context.Context { return l.ctx }

// Remove removes the messages in the given offset ranges, except those that are assigned to a consumer. It returns the
// number of removed messages.
func (l *Leadership) Remove(ranges ...ledger.Range) (removed int64, err error) {
	if l.standby.Load() {
		return 0, errStandby
	}
	p := &proposal{alone: true, commands: []ledger.Command{{Kind: ledger.Remove, Reason: ledger.ReasonPurged, Ranges: ranges}}}
	if err := l.propose(p); err != nil {
		return 0, err
	}
	return p.removed, nil
}

// verify asks a majority of the replicas to confirm that this broker is still the leader.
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

// propose logs commands and returns when this replica has applied them. After an error, the commands may still have
// been logged. Only one frame (a log entry with commands) is in flight at a time. Proposals that arrive meanwhile share
// the next frame.
func (l *Leadership) propose(p *proposal) error {
	if !l.temporary {
		l.submit(p)
	} else if l.enqueue(p) {
		// A temporary queue commits on the spot, so starting a goroutine would cost more than the commit.
		l.logTogether(l.takeWaiting(), nil)
		if later := l.takeWaiting(); len(later) > 0 {
			l.s.Go(func() { l.logFrom(later) })
		}
	}
	return l.await(p)
}

// await waits for a proposal that was submitted.
func (l *Leadership) await(p *proposal) error {
	select {
	case err := <-p.done:
		return err
	case <-l.ctx.Done():
		return rpc.ErrNotLeader
	}
}

// submit queues a proposal without waiting for it.
func (l *Leadership) submit(p *proposal) {
	if l.enqueue(p) {
		l.s.Go(func() { l.logFrom(l.takeWaiting()) })
	}
}

// enqueue adds a proposal to those that wait. If it returns true, nobody is logging them, and the caller must do so until
// takeWaiting returns nothing.
func (l *Leadership) enqueue(p *proposal) bool {
	p.done = make(chan error, 1)
	l.commandMu.Lock()
	defer l.commandMu.Unlock()
	l.waiting = append(l.waiting, p)
	idle := !l.logging
	l.logging = true
	return idle
}

// takeWaiting removes and returns the next proposals that may be logged together.
func (l *Leadership) takeWaiting() []*proposal {
	l.commandMu.Lock()
	defer l.commandMu.Unlock()
	if len(l.waiting) == 0 {
		l.waiting, l.logging = nil, false
		return nil
	}
	n, commands := 1, len(l.waiting[0].commands)
	for n < len(l.waiting) && !l.waiting[0].alone && !l.waiting[n].alone && commands <= maxGathered {
		commands += len(l.waiting[n].commands)
		n++
	}
	some := l.waiting[:n:n]
	l.waiting = l.waiting[n:]
	return some
}

// logFrom logs the given proposals, and then all that wait.
func (l *Leadership) logFrom(some []*proposal) {
	for frame := []byte(nil); len(some) > 0; some = l.takeWaiting() {
		frame = l.logTogether(some, frame)
	}
}

// logTogether logs the commands of some proposals, and reports the result to each. It returns the buffer frame for reuse.
func (l *Leadership) logTogether(some []*proposal, frame []byte) []byte {
	rest := slices.Clip(some[0].commands)
	for _, p := range some[1:] {
		rest = append(rest, p.commands...)
	}
	var err error
	var removed int64
	for first := true; (first || len(rest) > 0) && err == nil; first = false {
		// The leaderships of a sleeping partition may have the same epoch, so ProposeIn cannot tell that this one
		// has ended (rule Q6).
		if l.ctx.Err() != nil {
			err = rpc.ErrNotLeader
			break
		}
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
	if err != nil {
		l.markStale() // the maintenance repeats its own commands
	}
	for _, p := range some {
		p.removed = removed
		p.done <- err
	}
	return frame
}

const (
	// maxGathered is the number of commands at which a frame accepts no further proposal.
	maxGathered = 10_000
	// commandTimeout bounds the wait for the commit of a frame. After a timeout, the gateway resends its commands.
	commandTimeout = 30 * time.Second
	// Before a leader requeues the messages of a gateway that has stopped polling, it waits for the sum of the leader
	// lease, rpc.FreshFor and silentMargin: 10 s by default. By then the gateway has stopped delivering messages,
	// including those from an earlier leader (rule Q3).
	silentMargin = 2 * time.Second
)

// clock returns the cluster's time for the leader's decisions. It reports the time as untrusted while this broker has
// no metadata lease, because the broker may have missed a policy change.
func (l *Leadership) clock() (ms int64, trusted bool) {
	ms, trusted = l.s.Clock()
	return ms, trusted && l.s.Node.Lease.Leased()
}

// frameTime returns the time for a new frame. It returns 0 while the clock is not trusted, so that the ledger's time
// does not advance.
func (l *Leadership) frameTime() int64 {
	if now, trusted := l.clock(); trusted {
		return now
	}
	return 0
}
