package work

import "sync"

// maxIdle bounds the goroutines that Workers keep between tasks.
const maxIdle = 8

// Workers replaces the go statement. It never limits or queues tasks, so a task may block for any length of time. The
// zero value is ready for use, and its methods may be called concurrently.
//
// A new goroutine starts with a small stack, which the runtime copies each time that it must grow. For a task that
// handles one request, the copies can cost more than the task. A reused goroutine already has a large enough stack.
type Workers struct {
	mu     sync.Mutex    // guards the fields below
	idle   []chan func() // the most recently used goroutine is last
	closed bool
}

// Go runs task on an idle goroutine, or on a new one. It does not wait.
func (w *Workers) Go(task func()) {
	w.mu.Lock()
	last := len(w.idle) - 1
	if last < 0 {
		w.mu.Unlock()
		go w.run(task)
		return
	}
	next := w.idle[last]
	w.idle = w.idle[:last]
	w.mu.Unlock()
	next <- task
}

func (w *Workers) run(task func()) {
	next := make(chan func(), 1)
	for ; task != nil; task = <-next {
		task()
		if !w.keep(next) {
			return
		}
	}
}

// keep registers a goroutine as idle. It returns false if the goroutine must end instead.
func (w *Workers) keep(next chan func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || len(w.idle) == maxIdle {
		return false
	}
	w.idle = append(w.idle, next)
	return true
}

// Close ends the idle goroutines. It does not wait. Running and later tasks are not affected, but their goroutines end
// with them.
func (w *Workers) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, next := range w.idle {
		close(next)
	}
	w.idle, w.closed = nil, true
}
