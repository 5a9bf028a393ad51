package auth

import (
	"context"
	"strings"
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
		endWithUser(g, "alice", func() { ended = true })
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
			endWithUser(g, "bob", func() { t.Error("the session of an existing user ended") })
		}
		return withoutBob
	}
	followOnce(t.Context(), g)
}

// A broker that catches up never sees the metadata between the deletion of a user and its new creation.
func TestSessionEndsIfTheUserIsCreatedAgain(t *testing.T) {
	for steps, want := range map[string]bool{
		"delete set":                true,
		"delete set login":          true,
		"delete set snapshot":       true,
		"delete set snapshot login": true,
		"set":                       false,
		"set login":                 false,
		"snapshot":                  false,
		"set follow snapshot":       false,
		"snapshot follow set":       false,
	} {
		u := newUsers(t)
		u.set("alice", meta.ScramSHA256, "stolen")
		u.set("bob", meta.ScramSHA256, "other")
		g := u.guard(nil, nil)
		ended := false
		endWithUser(g, "alice", func() { ended = true })
		endWithUser(g, "bob", func() { t.Errorf("%s: the session of another user ended", steps) })
		for step := range strings.FieldsSeq(steps + " follow") {
			switch step {
			case "delete":
				u.set("alice", meta.ScramSHA256, "")
			case "set":
				u.set("alice", meta.ScramSHA256, "new")
			case "login":
				endWithUser(g, "alice", func() { t.Errorf("%s: the new session ended", steps) })
			case "snapshot":
				img, err := meta.DecodeImage(meta.EncodeImage(u.img.Load()))
				if err != nil {
					t.Fatal(err)
				}
				u.img.Store(img)
			case "follow":
				followOnce(t.Context(), g)
			}
		}
		if ended != want {
			t.Errorf("%s: the old session ended: %v, want %v", steps, ended, want)
		}
	}
}

func followOnce(ctx context.Context, g *Guard) {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	g.Follow(ctx, func() <-chan struct{} { return nil })
}

// endWithUser watches a session of a user who has shown no credential.
func endWithUser(g *Guard, name string, end func()) (forget func()) {
	return g.Watch(Identity{Principal: userPrefix + name}, func(error) { end() })
}
