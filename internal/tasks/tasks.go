// Package tasks runs short tasks on reused goroutines.
//
// A new goroutine starts with a small stack, which the runtime copies each time that it must grow. For a task that
// handles one request, the copies can cost more than the task. A reused goroutine already has a large enough stack.
package tasks

import "sync"

// maxIdle bounds the goroutines that a Pool keeps between tasks.
const maxIdle = 8

// Pool replaces the go statement. It never limits or queues tasks, so a task may block for any length of time. The zero
// value is ready for use, and its methods may be called concurrently.
type Pool struct {
	mu     sync.Mutex    // guards the fields below
	idle   []chan func() // the most recently used goroutine is last
	closed bool
}

// Go runs task on an idle goroutine, or on a new one. It does not wait.
func (p *Pool) Go(task func()) {
	p.mu.Lock()
	last := len(p.idle) - 1
	if last < 0 {
		p.mu.Unlock()
		go p.work(task)
		return
	}
	next := p.idle[last]
	p.idle = p.idle[:last]
	p.mu.Unlock()
	next <- task
}

func (p *Pool) work(task func()) {
	next := make(chan func(), 1)
	for ; task != nil; task = <-next {
		task()
		if !p.keep(next) {
			return
		}
	}
}

// keep registers a goroutine as idle. It returns false if the goroutine must end instead.
func (p *Pool) keep(next chan func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.idle) == maxIdle {
		return false
	}
	p.idle = append(p.idle, next)
	return true
}

// Close ends the idle goroutines. It does not wait. Running and later tasks are not affected, but their goroutines end
// with them.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, next := range p.idle {
		close(next)
	}
	p.idle, p.closed = nil, true
}
