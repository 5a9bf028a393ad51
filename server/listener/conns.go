package listener

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
)

// Conns is the set of the connections that a front end serves. The zero value is ready for use, and its methods may be
// called concurrently.
type Conns[C comparable] struct {
	mu      sync.Mutex // guards the fields below; it is taken before the lock of a connection
	open    map[C]struct{}
	closing bool
	serving sync.WaitGroup // counts open
}

// Add adds a connection, which must be removed when it has ended. It returns false after Refuse or Close.
func (s *Conns[C]) Add(c C) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return false
	}

	if s.open == nil {
		s.open = map[C]struct{}{}
	}
	s.open[c] = struct{}{}
	s.serving.Add(1)
	return true
}

// Remove removes a connection that Add has accepted.
func (s *Conns[C]) Remove(c C) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
	s.serving.Done()
}

// All iterates over the connections with the set's lock held. The loop must not block, or use the set.
func (s *Conns[C]) All() iter.Seq[C] {
	return func(yield func(C) bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		maps.Keys(s.open)(yield)
	}
}

// List returns the connections, for work that All does not allow.
func (s *Conns[C]) List() []C { return slices.Collect(s.All()) }

// Len returns the number of connections.
func (s *Conns[C]) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

// Refuse makes Add fail from now on.
func (s *Conns[C]) Refuse() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
}

// Closing reports whether Refuse or Close has been called.
func (s *Conns[C]) Closing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closing
}

// Close refuses new connections, asks the others to stop, and waits until they have been removed. If ctx ends first, it
// kills those that remain, still waits for them, and returns the error of ctx.
func (s *Conns[C]) Close(ctx context.Context, stop, kill func(C)) error {
	s.Refuse()
	for _, c := range s.List() {
		stop(c)
	}

	// Give the connections time to finish their work.
	done := make(chan struct{})
	go func() {
		s.serving.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}

	for _, c := range s.List() {
		kill(c)
	}
	<-done
	return ctx.Err()
}
