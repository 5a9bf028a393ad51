// Package work starts, limits, wakes and waits for goroutines.
package work

import (
	"sync"
	"time"
)

// Signal wakes the receiver of a channel with a buffer of one. It does not block.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Parallel limits the concurrency of periodic work.
const Parallel = 8

// Pool runs tasks with limited concurrency. A task that takes longer than maxWait, for example because its
// partition has no quorum, keeps running but releases its slot.
type Pool struct {
	slots   chan struct{}
	maxWait time.Duration
	wg      sync.WaitGroup // counts the tasks that hold a slot
}

// NewPool returns a pool with size slots.
func NewPool(size int, maxWait time.Duration) *Pool {
	return &Pool{slots: make(chan struct{}, size), maxWait: maxWait}
}

// Run waits for a free slot and then calls f in a new goroutine, which it adds to the WaitGroup all.
func (c *Pool) Run(all *sync.WaitGroup, f func()) {
	c.slots <- struct{}{}
	done := make(chan struct{})
	all.Go(func() {
		defer close(done)
		f()
	})
	c.wg.Go(func() {
		defer func() { <-c.slots }()
		select {
		case <-done:
		case <-time.After(c.maxWait):
		}
	})
}

// Wait waits until all slots are free.
func (c *Pool) Wait() { c.wg.Wait() }

// batchDelay is how long a batch waits for more callers.
const batchDelay = time.Millisecond

// Batch runs a function once for a batch of concurrent callers.
type Batch struct {
	mu      sync.Mutex // guards the fields below
	running bool
	next    *batchRun
}

type batchRun struct {
	over chan struct{} // closed when the run has finished
	err  error
}

// Do waits for a run of f that starts after the call, and returns its error. All callers must pass the same f.
func (s *Batch) Do(f func() error) error {
	s.mu.Lock()
	if s.next == nil {
		s.next = &batchRun{over: make(chan struct{})}
		if !s.running {
			s.running = true
			go s.run(f)
		}
	}
	r := s.next
	s.mu.Unlock()
	<-r.over
	return r.err
}

func (s *Batch) run(f func() error) {
	for {
		time.Sleep(batchDelay)
		s.mu.Lock()
		r := s.next
		s.next = nil
		s.running = r != nil
		s.mu.Unlock()
		if r == nil {
			return
		}
		r.err = f()
		close(r.over)
	}
}
