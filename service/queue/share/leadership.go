package share

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

const (
	// fullFrame is the size at which a new frame is started. The last change added to a frame can take it above this
	// size, but the group's lock limit bounds the size of one change.
	fullFrame = 256 << 10
	// commitTimeout limits the wait for the commit of a frame.
	commitTimeout = 30 * time.Second
	// retryPause is the retry interval for background work.
	retryPause = 200 * time.Millisecond
)

// leadership is the share group state of a partition during one period in which this broker leads it. Its share
// partitions include changes that are not committed yet. A response is therefore sent only after its frame is
// committed, and the first frame that fails ends the period (rule S2).
type leadership struct {
	m     *machine
	s     *Service
	log   *partition.Partition
	epoch int32
	ctx   context.Context // canceled when this period ends
	stop  context.CancelFunc
	guest GuestLeader

	mu      sync.Mutex                 // guards the following fields; taken after a share partition's mu
	groups  map[string]*sharePartition // by group
	waiting []*commit                  // frames that are not proposed yet
	last    *commit                    // the latest frame, or nil
	logging bool
	grown   int // bytes of frames logged since l.logSnapshots last ran
}

// commit is a frame that is waiting to be committed.
type commit struct {
	frame    []byte
	obsolete uint64 // see Partition.ProposeShares
	done     chan struct{}
	err      error // set before done is closed
}

// wait returns nil when the frame is committed, or immediately if c is nil.
func (c *commit) wait(ctx context.Context) error {
	if c == nil {
		return nil
	}
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
	}
	select {
	// If the result is also ready, prefer it. The request may have spent all its time waiting for another partition.
	case <-c.done:
		return c.err
	default:
		return ctx.Err()
	}
}

// newLeadership starts from the committed ledgers. Locks are not replicated, so no record is acquired at first. m.mu
// must be held.
func newLeadership(m *machine) *leadership {
	l := &leadership{m: m, s: m.s, log: m.log, epoch: m.epoch, groups: map[string]*sharePartition{}}
	l.ctx, l.stop = context.WithCancel(m.s.ctx)
	dead := false
	for _, committed := range m.ledgers {
		dead = dead || slices.ContainsFunc(committed.spans, span.dead)
		l.groups[committed.group] = &sharePartition{
			l: l, group: committed.group, id: committed.id, ledger: committed.clone(), sessions: map[*Session]bool{},
		}
	}
	if m.hasLedgers() {
		l.grown = l.s.snapshotEvery // a snapshot may be due, because earlier leaders logged an unknown amount
	}
	l.guest = m.guest.Lead(Journal{l})
	l.s.leads.Store(l, nil)
	if dead {
		l.s.tasks.Go(l.resumeDeadLetters)
	}
	return l
}

func (l *leadership) end() {
	l.stop()
	l.s.leads.Delete(l)
}

// leads reports whether this broker is still the leader and l has not ended.
func (l *leadership) leads() bool {
	return l.log.LeadsSince(l.epoch) && l.ctx.Err() == nil
}

// sharePartition returns the share partition of a group, or nil.
func (l *leadership) sharePartition(group string) *sharePartition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.groups[group]
}

func (l *leadership) sharePartitions() []*sharePartition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.groups))
}

// submit calls the given function, with l.mu held, to append items to the newest frame that is not proposed yet. It
// returns that frame's commit.
func (l *leadership) submit(add func(c *commit)) *commit {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.waiting); n == 0 || len(l.waiting[n-1].frame) >= fullFrame {
		l.last = &commit{frame: []byte{version}, done: make(chan struct{})}
		l.waiting = append(l.waiting, l.last)
	}
	add(l.last)
	if !l.logging {
		l.logging = true
		if !l.s.tasks.Go(l.logWaiting) {
			l.failWaiting()
		}
	}
	return l.last
}

// latest returns the commit that covers all changes submitted so far.
func (l *leadership) latest() *commit {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// logWaiting proposes the waiting frames one at a time. Changes made during one commit share the next frame.
func (l *leadership) logWaiting() {
	for {
		l.mu.Lock()
		if len(l.waiting) == 0 || l.ctx.Err() != nil {
			l.failWaiting()
			l.mu.Unlock()
			return
		}
		c := l.waiting[0]
		l.waiting = l.waiting[1:]
		l.grown += len(c.frame)
		l.mu.Unlock()
		c.err = l.log.ProposeShares(l.epoch, c.frame, c.obsolete, commitTimeout).Result().Err
		if c.err != nil {
			l.end()
			l.s.tasks.Go(l.recover)
		}
		c.frame = nil
		close(c.done)
	}
}

// failWaiting fails the frames that are not proposed yet. l.mu must be held.
func (l *leadership) failWaiting() {
	for _, c := range l.waiting {
		c.err = partition.ErrNotLeader
		close(c.done)
	}
	l.waiting, l.logging = nil, false
}

// recover runs after the proposal of a frame has failed. That frame may still be committed, so recover logs an empty
// frame after it. Once the empty frame is applied, the committed ledgers are final, and a new value of the type
// leadership is built from them.
func (l *leadership) recover() {
	for l.log.ProposeShares(l.epoch, []byte{version}, 0, commitTimeout).Result().Err != nil {
		l.m.mu.Lock()
		over := l.m.lead != l
		l.m.mu.Unlock()
		if over || retry.Sleep(l.s.ctx, retryPause) != nil {
			return
		}
	}
	l.m.renew(l)
}
