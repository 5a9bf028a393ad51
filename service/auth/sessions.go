package auth

import (
	"context"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// sessions tracks the connections that must be closed when their user is deleted.
type sessions struct {
	mu     sync.Mutex // guards byUser
	byUser map[string]map[*func()]struct{}
}

// EndWithUser calls end when the user is deleted, or immediately if the user does not exist. end must not block, and
// may be called more than once. Call forget when the connection has closed.
func (g *Guard) EndWithUser(name string, end func()) (forget func()) {
	s := &g.sessions
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byUser == nil {
		s.byUser = map[string]map[*func()]struct{}{}
	}
	if s.byUser[name] == nil {
		s.byUser[name] = map[*func()]struct{}{}
	}
	s.byUser[name][&end] = struct{}{}
	if !exists(g.o.Image(), name) { // Follow may have handled the deletion before this registration
		end()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.byUser[name], &end)
		if len(s.byUser[name]) == 0 {
			delete(s.byUser, name)
		}
	}
}

func exists(img *meta.Image, name string) bool {
	return img.Users != nil && len(img.Users.ByName[name]) > 0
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
	for name, list := range s.byUser {
		if exists(img, name) {
			continue
		}
		for end := range list {
			(*end)()
		}
	}
}

// EndWithUser calls Guard.EndWithUser for the authenticated user. OAuth users are not stored in the cluster, so their
// sessions end only with their token.
func (l *Login) EndWithUser(end func()) (forget func()) {
	if l.mechanism == oauthBearer {
		return nil
	}
	return l.g.EndWithUser(strings.TrimPrefix(l.id.Principal, userPrefix), end)
}
