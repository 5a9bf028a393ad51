package auth

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// users is a cluster whose users can change.
type users struct {
	t   testing.TB
	img atomic.Pointer[meta.Image]
}

func newUsers(t testing.TB) *users {
	t.Helper()
	u := &users{t: t}
	img := meta.NewImage()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.SecurityLevel}}
	u.img.Store(img)
	return u
}

// set gives a user a password for one mechanism. An empty one removes it.
func (u *users) set(name string, mechanism int8, password string) {
	u.t.Helper()
	change := meta.UserChange{Name: name, Mechanism: mechanism}
	if password != "" {
		change.Credential = new(NewCredential(mechanism, password))
	}
	old := u.img.Load()
	img, _, err := meta.Apply(old, old.Version+1, meta.SetUsers{Secret: "secret", Changes: []meta.UserChange{change}})
	if err != nil {
		u.t.Fatal(err)
	}
	u.img.Store(img)
}

func (u *users) guard(log *slog.Logger, settings map[string]string) *Guard {
	u.t.Helper()
	c, err := config.NewBroker(settings)
	if err != nil {
		u.t.Fatal(err)
	}
	return New(Options{Config: func() *config.Broker { return c }, Image: u.img.Load, Logger: log})
}

func TestPassword(t *testing.T) {
	var log bytes.Buffer
	u := newUsers(t)
	u.set("alice", meta.ScramSHA256, "first")
	u.set("alice", meta.ScramSHA512, "second")
	u.set("Zoë", meta.ScramSHA512, "päss")
	var g *Guard
	for _, c := range []struct{ name, password, reason string }{
		{"alice", "first", ""},
		{"alice", "first", ""}, // cached
		{"alice", "second", ""},
		{"Zoë", "päss", ""},
		{"alice", "First", errWrongPassword.Error()},
		{"alice", "", errWrongPassword.Error()},
		{"Zoë", "first", errWrongPassword.Error()},
		{"Alice", "first", errUnknownUser.Error()},
		{"", "", errUnknownUser.Error()},
	} {
		if log.Reset(); g == nil || c.reason != "" { // a guard logs the same failure once a minute
			g = u.guard(slog.New(slog.NewTextHandler(&log, nil)), map[string]string{"connection.failed.authentication.delay.ms": "0"})
		}
		id, err := g.Password(t.Context(), "[::ffff:10.0.0.1]:77", c.name, c.password)
		if c.reason == "" {
			id.proof = nil
			if want := (Identity{Principal: "User:" + c.name, Host: "10.0.0.1"}); err != nil || id != want {
				t.Errorf("%s, %s: %+v, %v", c.name, c.password, id, err)
			}
			continue
		}
		if !errors.Is(err, ErrLogin) || id != (Identity{}) {
			t.Errorf("%s, %s: %+v, %v", c.name, c.password, id, err)
		}
		if line := log.String(); !strings.Contains(line, c.reason) || !strings.Contains(line, "host=10.0.0.1") || !strings.Contains(line, "audit=login") {
			t.Errorf("%s, %s: the log has %q", c.name, c.password, line)
		}
	}
}

func TestRememberedPasswordEndsWithItsCredential(t *testing.T) {
	u := newUsers(t)
	u.set("alice", meta.ScramSHA256, "old")
	g := u.guard(nil, map[string]string{"connection.failed.authentication.delay.ms": "0"})
	check := func(password string, want error) {
		t.Helper()
		if _, err := g.Password(t.Context(), "10.0.0.1", "alice", password); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", password, err, want)
		}
	}
	check("old", nil)
	u.set("alice", meta.ScramSHA256, "new")
	check("old", ErrLogin)
	check("new", nil)
	u.set("alice", meta.ScramSHA256, "")
	check("new", ErrLogin)
}

func TestPasswordsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPasswords()
		p.remember(p.key("a", "b"), remembered{until: time.Now().Add(cacheTime)})
		if _, ok := p.recall(p.key("a", "b")); !ok {
			t.Error("a right password is forgotten at once")
		}
		if _, ok := p.recall(p.key("ab", "")); ok {
			t.Error("a name and a password count together")
		}
		time.Sleep(cacheTime + time.Second)
		if _, ok := p.recall(p.key("a", "b")); ok {
			t.Error("a password is remembered for too long")
		}
		p.remember(p.key("c", "d"), remembered{until: time.Now().Add(cacheTime)})
		if len(p.right) != 1 {
			t.Errorf("%d passwords are kept, want 1", len(p.right))
		}
	})
}

func TestFailedLoginTakesTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newUsers(t).guard(nil, map[string]string{"connection.failed.authentication.delay.ms": "300"})
		began := time.Now()
		if _, err := g.Password(t.Context(), "10.0.0.1", "nobody", "x"); !errors.Is(err, ErrLogin) {
			t.Error(err)
		}
		if took := time.Since(began); took != 300*time.Millisecond {
			t.Errorf("the answer took %v", took)
		}
	})
}

// A login waits for a free core, but stops waiting when its client does.
func TestPasswordsLeaveHalfOfTheCores(t *testing.T) {
	u := newUsers(t)
	u.set("alice", meta.ScramSHA256, "right")
	g := u.guard(nil, nil)
	for range cap(g.cores) {
		if _, err := g.cores.enter(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := g.Password(ctx, "10.0.0.1", "alice", "right"); !errors.Is(err, context.Canceled) {
		t.Errorf("without a core: %v", err)
	}
	<-g.cores
	if _, err := g.Password(t.Context(), "10.0.0.1", "alice", "right"); err != nil {
		t.Error(err)
	}
}

// An attempt costs the same whether or not the user exists: both SCRAM mechanisms, with the same iteration count.
func TestMadeUpCredentials(t *testing.T) {
	u := newUsers(t)
	u.set("alice", meta.ScramSHA256, "right")
	for m := range hashes {
		one, known := credential(u.img.Load().Users, "nobody", m)
		again, _ := credential(u.img.Load().Users, "nobody", m)
		other, _ := credential(u.img.Load().Users, "somebody", m)
		real := NewCredential(m, "x")
		if known || one != again || one.Salt == other.Salt {
			t.Errorf("%d: %q, then %q, and %q for another", m, one.Salt, again.Salt, other.Salt)
		}
		if one.Iterations != real.Iterations || len(one.Salt) != len(real.Salt) || len(one.StoredKey) != len(real.StoredKey) {
			t.Errorf("%d: a made-up credential looks different from a real one", m)
		}
	}
}

func BenchmarkPassword(b *testing.B) {
	u := newUsers(b)
	u.set("alice", meta.ScramSHA256, "right")
	g := u.guard(nil, map[string]string{"connection.failed.authentication.delay.ms": "0"})
	for name, password := range map[string]string{"remembered": "right", "wrong": "wrong"} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				_, _ = g.Password(b.Context(), "10.0.0.1", "alice", password)
			}
		})
	}
}
