package work

import "sync"

// Group counts the goroutines that their owner waits for when it stops. Unlike a sync.WaitGroup, it refuses new ones
// after Close. The zero value is ready for use, and its methods may be called concurrently.
type Group struct {
	mu      sync.RWMutex // guards closed, and orders Enter and Close
	closed  bool
	running sync.WaitGroup
}

// Enter counts the calling goroutine, which must call Leave. It returns false after Close.
func (g *Group) Enter() bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if !g.closed {
		g.running.Add(1)
	}
	return !g.closed
}

// Leave ends an Enter that has returned true.
func (g *Group) Leave() { g.running.Done() }

// Go runs f on a new goroutine. After Close, it does nothing and returns false.
func (g *Group) Go(f func()) bool {
	if !g.Enter() {
		return false
	}
	go func() {
		defer g.Leave()
		f()
	}()
	return true
}

// Close refuses new goroutines. It does not wait.
func (g *Group) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
}

// Wait returns when all goroutines have ended. Call Close first.
func (g *Group) Wait() { g.running.Wait() }
