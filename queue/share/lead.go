package share

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/partition"
)

const (
	// fullFrame is the size at which a frame takes no more. What one decision adds is bounded by the limit of a group's locks.
	fullFrame = 256 << 10
	// commitTimeout bounds the wait for the commit of a frame.
	commitTimeout = 30 * time.Second
	// retryPause is the time between two attempts at what no client waits for.
	retryPause = 200 * time.Millisecond
)

// lead is one leadership of this broker over a partition that share groups read. Its books are ahead of the committed ledgers by the frames
// that are on their way. So nothing is answered before its frame is committed, and the lead ends with the first frame that fails (rule S2).
type lead struct {
	m     *machine
	s     *Service
	log   *partition.Partition
	epoch int32
	ctx   context.Context // ends with the lead
	stop  context.CancelFunc

	mu      sync.Mutex       // guards the following; a book's lock is taken before it
	books   map[string]*book // by group
	waiting []*commit        // frames that are not logged yet
	last    *commit          // the latest frame; nil: there was none
	logging bool
	grown   int // bytes of frames since all ledgers were logged as a whole
}

// commit is a frame on its way into the log.
type commit struct {
	frame    []byte
	obsolete uint64 // see Partition.ProposeShares
	done     chan struct{}
	err      error // set before done is closed
}

// wait returns nil when the frame is committed. A nil commit is.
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
	case <-c.done: // another partition of the request may have used up the time
		return c.err
	default:
		return ctx.Err()
	}
}

// newLead begins with the committed ledgers, in which no record has a holder. m.mu is held.
func newLead(m *machine) *lead {
	l := &lead{m: m, s: m.s, log: m.log, epoch: m.epoch, books: map[string]*book{}}
	l.ctx, l.stop = context.WithCancel(m.s.ctx)
	for _, committed := range m.ledgers {
		l.books[committed.group] = &book{l: l, group: committed.group, id: committed.id, ledger: committed.clone(), sessions: map[*Session]bool{}}
	}
	if len(l.books) > 0 {
		l.grown = l.s.wholeEvery // what earlier leaders have logged is not known
	}
	l.s.leads.Store(l, nil)
	l.s.spawn(l.tend)
	return l
}

func (l *lead) end() {
	l.stop()
	l.s.leads.Delete(l)
}

// leads says whether the lead goes on.
func (l *lead) leads() bool {
	epoch, ok := l.log.Leading()
	return ok && epoch == l.epoch && l.ctx.Err() == nil
}

// book returns the book of a group, or nil.
func (l *lead) book(group string) *book {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.books[group]
}

func (l *lead) allBooks() []*book {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.books))
}

// submit has add append items to a frame, behind all that was submitted before. add runs under l.mu.
func (l *lead) submit(add func(c *commit)) *commit {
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

// latest returns the commit behind which all that was decided so far is in the log.
func (l *lead) latest() *commit {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// logWaiting logs one frame after the other. What is decided while one is on its way shares the next.
func (l *lead) logWaiting() {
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
		if c.err = l.log.ProposeShares(l.epoch, c.frame, c.obsolete, commitTimeout).Result().Err; c.err != nil {
			l.end()
			l.s.spawn(l.recover)
		}
		c.frame = nil
		close(c.done)
	}
}

// failWaiting gives up the frames that are not logged. l.mu is held.
func (l *lead) failWaiting() {
	for _, c := range l.waiting {
		c.err = partition.ErrNotLeader
		close(c.done)
	}
	l.waiting, l.logging = nil, false
}

// recover follows a frame that failed, and may be committed all the same. Once an empty frame behind it is applied, the committed ledgers
// are all that there is, and a new lead can begin with them.
func (l *lead) recover() {
	for l.log.ProposeShares(l.epoch, []byte{version}, 0, commitTimeout).Result().Err != nil {
		l.m.mu.Lock()
		over := l.m.lead != l
		l.m.mu.Unlock()
		if over || !pause(l.s.ctx, retryPause) {
			return
		}
	}
	l.m.renew(l)
}

// pause returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
