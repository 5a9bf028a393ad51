package gateway

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/service/auth"
)

// watchInterval is how soon an idle client learns that it has lost a permission. A busy one learns it with its next
// message.
const watchInterval = 250 * time.Millisecond

// Watch follows a permission that a client keeps using.
type Watch struct {
	g       *Gateway
	check   func() error
	revoked func(error)

	mu      sync.Mutex // guards the fields below, and is held during check
	checked auth.Rules
	ended   bool
}

// Watch calls check now, and after each change of the ACLs or settings. It passes the first error to revoked, on
// another goroutine. The caller must stop the watch.
func (s *Session) Watch(check func() error, revoked func(error)) *Watch {
	w := &Watch{g: s.g, check: check, revoked: revoked}
	s.g.watching.add(w)
	w.permitted()
	return w
}

// Stop ends the watch. It does not wait for a call of revoked.
func (w *Watch) Stop() {
	w.g.watching.remove(w)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
}

// permitted reports whether the client still has the permission.
func (w *Watch) permitted() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.g.o.Guard.Rules()
	if w.ended || now == w.checked {
		return !w.ended
	}

	w.checked = now
	if err := w.check(); err != nil {
		w.ended = true
		go w.revoked(err) // The caller may hold the locks of its connection.
	}
	return !w.ended
}

// watchList has the watches of all sessions. Its timer runs only while there are any.
type watchList struct {
	mu      sync.Mutex      // guards the fields below
	watches map[*Watch]bool // nil while the timer does not run
	checked auth.Rules
}

func (l *watchList) add(w *Watch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watches == nil {
		l.watches = map[*Watch]bool{}
		l.schedule(w.g.o.Guard)
	}
	l.watches[w] = true

	// The rules can return to those of the last pass, for example if the only ACL is added and removed again.
	if w.g.o.Guard.Rules() != l.checked {
		l.checked = auth.Rules{}
	}
}

func (l *watchList) remove(w *Watch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.watches, w)
}

func (l *watchList) schedule(guard *auth.Guard) {
	time.AfterFunc(watchInterval, func() {
		for _, w := range l.due(guard) {
			w.permitted()
		}
	})
}

// due schedules the next pass, and returns all watches if the rules have changed since the last one.
func (l *watchList) due(guard *auth.Guard) []*Watch {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.watches) == 0 {
		l.watches = nil
		return nil
	}
	l.schedule(guard)

	now := guard.Rules()
	if now == l.checked {
		return nil
	}
	l.checked = now
	return slices.Collect(maps.Keys(l.watches))
}
