package console

import (
	"crypto/rand"
	"crypto/sha256"
	"strings"
	"sync"
	"time"
)

// Limits of sessions. A login beyond one ends the oldest session.
const (
	maxSessions     = 4096
	maxUserSessions = 32
)

// session is a login. Its fields do not change.
type session struct {
	key       [sha256.Size]byte // the hash of the cookie's value
	principal string
	until     time.Time
}

// sessions are those of this broker. They live in memory, so a restart ends them.
type sessions struct {
	mu  sync.Mutex // guards all
	all map[[sha256.Size]byte]kept
}

type kept struct {
	*session
	forget func() // stops waiting for the deletion of the user
}

// begin makes a session, and returns the value for its cookie. endWithUser is that of auth.Guard.
func (s *sessions) begin(principal string, until time.Time, endWithUser func(name string, end func()) (forget func())) string {
	secret := rand.Text()
	n := &session{key: sha256.Sum256([]byte(secret)), principal: principal, until: until}
	s.mu.Lock()
	if s.all == nil {
		s.all = map[[sha256.Size]byte]kept{}
	}
	surplus := s.surplus(principal)
	s.all[n.key] = kept{n, func() {}}
	s.mu.Unlock()
	s.end(surplus)

	forget := endWithUser(strings.TrimPrefix(principal, "User:"), func() {
		if forget := s.remove(n); forget != nil {
			go forget() // the guard holds its lock while it calls this
		}
	})
	s.mu.Lock()
	_, alive := s.all[n.key]
	if alive {
		s.all[n.key] = kept{n, forget}
	}
	s.mu.Unlock()
	if !alive {
		forget()
	}
	return secret
}

// surplus returns the session that has to make room for a new one of a user, or nil.
func (s *sessions) surplus(principal string) *session {
	var oldest, oldestOwn *session
	own := 0
	for _, k := range s.all {
		if oldest == nil || k.until.Before(oldest.until) {
			oldest = k.session
		}
		if k.principal != principal {
			continue
		}
		if own++; oldestOwn == nil || k.until.Before(oldestOwn.until) {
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

// remove takes a session out of the table. It returns nil if the session was not in it.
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
