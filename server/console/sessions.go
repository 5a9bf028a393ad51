package console

import (
	"crypto/rand"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/service/auth"
)

// A login that would exceed one of these limits ends the oldest session.
const (
	maxSessions     = 4096
	maxUserSessions = 32
)

// session is one login. It is immutable.
type session struct {
	key      [sha256.Size]byte // the hash of the cookie's value
	identity auth.Identity
	until    time.Time
}

// sessions holds the sessions of this broker. They are kept in memory, so a restart ends them.
type sessions struct {
	mu  sync.Mutex // guards the map
	all map[[sha256.Size]byte]sessionEntry
}

type sessionEntry struct {
	*session
	forget func() // stops watching the session's password
}

// begin creates a session and returns the value of its cookie. The caller passes auth.Guard.Watch as watch, so that the
// session ends when its password is no longer valid.
func (s *sessions) begin(id auth.Identity, until time.Time, watch func(auth.Identity, func(error)) func()) string {
	secret := rand.Text()
	n := &session{key: sha256.Sum256([]byte(secret)), identity: id, until: until}
	s.mu.Lock()
	if s.all == nil {
		s.all = map[[sha256.Size]byte]sessionEntry{}
	}
	evicted := s.evictionFor(id.Principal)
	s.all[n.key] = sessionEntry{n, func() {}}
	s.mu.Unlock()
	s.end(evicted)

	forget := watch(id, func(error) { s.end(n) })
	s.mu.Lock()
	_, alive := s.all[n.key]
	if alive {
		s.all[n.key] = sessionEntry{n, forget}
	}
	s.mu.Unlock()
	if !alive {
		forget()
	}
	return secret
}

// evictionFor returns the session that must end before a user can have a new one, or nil.
func (s *sessions) evictionFor(principal string) *session {
	var oldest, oldestOwn *session
	own := 0
	for _, k := range s.all {
		if oldest == nil || k.until.Before(oldest.until) {
			oldest = k.session
		}
		if k.identity.Principal != principal {
			continue
		}
		own++
		if oldestOwn == nil || k.until.Before(oldestOwn.until) {
			oldestOwn = k.session
		}
	}
	switch {
	case own >= maxUserSessions:
		return oldestOwn
	case len(s.all) >= maxSessions:
		return oldest
	}
	return nil
}

// find returns the session of a cookie, or nil if it has ended.
func (s *sessions) find(secret string, now time.Time) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k, ok := s.all[sha256.Sum256([]byte(secret))]; ok && now.Before(k.until) {
		return k.session
	}
	return nil
}

// remove deletes a session from the map and returns its forget function, or nil if the session was not there.
func (s *sessions) remove(n *session) (forget func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	forget = s.all[n.key].forget
	delete(s.all, n.key)
	return forget
}

// end ends a session, which may be nil.
func (s *sessions) end(n *session) {
	if n == nil {
		return
	}
	if forget := s.remove(n); forget != nil {
		forget()
	}
}
