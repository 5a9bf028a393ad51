package auth

import (
	"context"
	"maps"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// sessions tracks the connections that must be closed when their user is deleted.
type sessions struct {
	mu     sync.Mutex // guards byUser
	byUser map[string]*userSessions
}

// userSessions holds the connections of one user, and that user's state at the last check.
type userSessions struct {
	ends        map[*func()]struct{}
	since       uint64
	credentials meta.User
}

// endIfDeleted ends the sessions if the user was deleted after the last check. A broker that catches up applies many
// commands at once, so a new user may already have the name.
func (u *userSessions) endIfDeleted(users *meta.Users, name string) {
	if exists(users, name) {
		since, credentials := users.Since(name), users.ByName[name]
		same := since == u.since || maps.Equal(credentials, u.credentials)
		u.since, u.credentials = since, credentials
		if same {
			return
		}
	}
	for end := range u.ends {
		(*end)()
	}
}

// EndWithUser calls end when the user is deleted, or immediately if the user does not exist. end must not block, and
// may be called more than once. Call forget when the connection has closed.
func (g *Guard) EndWithUser(name string, end func()) (forget func()) {
	s := &g.sessions
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byUser == nil {
		s.byUser = map[string]*userSessions{}
	}
	u := s.byUser[name]
	if u == nil {
		u = &userSessions{ends: map[*func()]struct{}{}}
		s.byUser[name] = u
	}
	users := g.o.Image().Users
	u.endIfDeleted(users, name) // The new session must not end with those of an earlier user of this name.
	u.ends[&end] = struct{}{}
	if !exists(users, name) { // Follow may have handled the deletion before this registration
		end()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(u.ends, &end)
		if len(u.ends) == 0 && s.byUser[name] == u {
			delete(s.byUser, name)
		}
	}
}

func exists(users *meta.Users, name string) bool {
	return users != nil && len(users.ByName[name]) > 0
}

// Follow ends the connections of users who are deleted, until ctx ends. changed returns a channel that is closed when there is newer metadata.
func (g *Guard) Follow(ctx context.Context, changed func() <-chan struct{}) {
	for {
		next := changed() // get the channel before reading the metadata, so that no change is missed
		g.sessions.endDeleted(g.o.Image)
		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
}

func (s *sessions) endDeleted(image func() *meta.Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	img := image() // Metadata from before the lock could lack a new user who has logged in since.
	for name, u := range s.byUser {
		u.endIfDeleted(img.Users, name)
	}
}

// StoredUser reports whether the session must end when its user is deleted. OAuth users are not stored in the cluster,
// so their sessions end only with their token.
func (l *Login) StoredUser() bool { return l.mechanism != oauthBearer }
