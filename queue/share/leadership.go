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
	// fullFrame is the size at which a new frame is started. One change can exceed it only by an amount that the
	// group's lock limit bounds.
	fullFrame = 256 << 10
	// commitTimeout limits the wait for the commit of a frame.
	commitTimeout = 30 * time.Second
	// retryPause is the retry interval for background work.
	retryPause = 200 * time.Millisecond
)

// leadership is one period in which this broker leads a partition for share groups. Its share partitions are ahead of
// the committed ledgers by the uncommitted frames. So no response is sent before its frame is committed, and the first
// failed frame ends the leadership (rule S2).
type leadership struct {
	m     *machine
	s     *Service
	log   *partition.Partition
	epoch int32
	ctx   context.Context // canceled when the leadership ends
	stop  context.CancelFunc

	mu      sync.Mutex                 // guards the following fields; taken after a share partition's mu
	groups  map[string]*sharePartition // by group
	waiting []*commit                  // frames that are not proposed yet
	last    *commit                    // the latest frame, or nil
	logging bool
	grown   int // bytes of frames since the last logSnapshots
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
	case <-c.done: // prefer the result: another partition of the request may have used up the time
		return c.err
	default:
		return ctx.Err()
	}
}

// newLeadership starts from the committed ledgers, in which no record is acquired. m.mu must be held.
func newLeadership(m *machine) *leadership {
	l := &leadership{m: m, s: m.s, log: m.log, epoch: m.epoch, groups: map[string]*sharePartition{}}
	l.ctx, l.stop = context.WithCancel(m.s.ctx)
	for _, committed := range m.ledgers {
		l.groups[committed.group] = &sharePartition{
			l: l, group: committed.group, id: committed.id, ledger: committed.clone(), sessions: map[*Session]bool{},
		}
	}
	if len(l.groups) > 0 {
		l.grown = l.s.snapshotEvery // how much earlier leaders have logged is unknown
	}
	l.s.leads.Store(l, nil)
	l.s.spawn(l.maintain)
	return l
}

func (l *leadership) end() {
	l.stop()
	l.s.leads.Delete(l)
}

// leads reports whether the leadership is still valid.
func (l *leadership) leads() bool {
	epoch, ok := l.log.Leading()
	return ok && epoch == l.epoch && l.ctx.Err() == nil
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

// submit calls add, under l.mu, to append items to the newest unproposed frame. It returns that frame's commit.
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
		if !l.s.spawn(l.logWaiting) {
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
			l.s.spawn(l.recover)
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

// recover runs after a frame has failed, although it may still be committed. Once a later empty frame is applied, the
// committed ledgers are final, and a new leadership can start from them.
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
