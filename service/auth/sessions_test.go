package auth

import (
	"context"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Follow runs in a goroutine of its own, so it may never see the metadata in which a user existed.
func TestSessionEndsIfTheUserIsDeletedBeforeFollowStarts(t *testing.T) {
	for name, remaining := range map[string]*meta.Users{"no table of users": nil, "an empty table": {}} {
		u := newUsers(t)
		u.set("alice", meta.ScramSHA256, "first")
		g := u.guard(nil, nil)
		ended := false
		g.EndWithUser("alice", func() { ended = true })
		if ended {
			t.Fatalf("%s: the session ended while its user existed", name)
		}

		u.img.Store(&meta.Image{Users: remaining})
		followOnce(t.Context(), g)
		if !ended {
			t.Errorf("%s: the session of the deleted user continues", name)
		}
	}
}

func TestSessionOfANewUserSurvivesAnEarlierChange(t *testing.T) {
	u := newUsers(t)
	u.set("alice", meta.ScramSHA256, "first")
	g := u.guard(nil, nil)
	g.o.Image = func() *meta.Image {
		g.o.Image = u.img.Load
		withoutBob := u.img.Load()
		u.set("bob", meta.ScramSHA256, "second")
		if g.sessions.mu.TryLock() { // Bob logs in right after Follow has read the metadata, if he can.
			g.sessions.mu.Unlock()
			g.EndWithUser("bob", func() { t.Error("the session of an existing user ended") })
		}
		return withoutBob
	}
	followOnce(t.Context(), g)
}

func followOnce(ctx context.Context, g *Guard) {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	g.Follow(ctx, func() <-chan struct{} { return nil })
}
