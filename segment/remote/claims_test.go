package remote_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

// join returns the fixture of another cluster in the same store.
func (f *fixture) join(id string) *fixture {
	faults := remotetest.NewFaulty(f.memory)
	return &fixture{t: f.t, ctx: f.ctx, memory: f.memory, faults: faults, Client: remotetest.NewClient(f.t, faults, id)}
}

func (f *fixture) mustSweep(referenced ...string) {
	f.t.Helper()
	testkit.Must(f.t, f.sweep(keeping(referenced...)))
}

func (f *fixture) wantOwned(want ...string) {
	f.t.Helper()
	if got, err := f.Owned(f.ctx); err != nil || !slices.Equal(got, want) {
		f.t.Errorf("owns %q, want %q: %v", got, want, err)
	}
}

func TestRuleT12ClaimsLastUntilTheyShrinkOrAreReleased(t *testing.T) {
	simulate(t, func(t *testing.T, a *fixture) {
		const x, y = "a/topics/x", "a/topics/y"
		a.store(x, y)
		b := a.join("b")
		b.mustSweep(x, y)
		unasked := keeping()
		unasked.Referenced = func(context.Context, []string, func(string)) (bool, error) { return false, nil }
		testkit.Must(t, b.sweep(unasked))
		deposed := keeping()
		deposed.Confirm = func(context.Context) error { return context.Canceled }
		wantError(t, b.sweep(deposed), context.Canceled)
		time.Sleep(1000 * remote.Grace)
		if swept, err := a.Sweep(a.ctx, keeping()); err != nil || swept.ClaimedBytes != 2 {
			t.Errorf("got %+v: %v", swept, err)
		}
		a.wantStored(true, x, y)

		b.mustSweep(y)
		claims := a.memory.Objects("a/claims/")
		b.mustSweep(y)
		if again := a.memory.Objects("a/claims/"); len(claims) != 1 || !slices.Equal(claims, again) {
			t.Errorf("the claims %v became %v", claims, again)
		}
		want := []remote.Dependency{{Claimant: "b", Owner: "a", Objects: 1, LastSeen: time.Now()}}
		for _, f := range []*fixture{a, b} {
			if got, err := f.Dependencies(f.ctx); err != nil || !slices.Equal(got, want) {
				t.Errorf("got %+v: %v", got, err)
			}
		}
		_, err := a.Release(a.ctx, "b", false)
		wantError(t, err, remote.ErrInUse)
		time.Sleep(remote.TakeOverAfter)
		for _, dryRun := range []bool{true, false} {
			_, err = a.Release(a.ctx, "b", dryRun)
			testkit.Must(t, err)
			a.mustSweep()
			a.wantStored(false, x)
			a.wantStored(dryRun, y)
		}
	})
}

func TestRuleT12UnreadableClaimStopsTheSweep(t *testing.T) {
	simulate(t, func(t *testing.T, a *fixture) {
		a.store("a/topics/x", "a/topics/y")
		b := a.join("b")
		b.mustSweep("a/topics/x")
		time.Sleep(remote.Grace)
		claim := a.memory.Objects("a/claims/")[0]
		a.memory.Flip(claim.Name, claim.Size/2)
		wantError(t, a.sweep(keeping()), remote.ErrBadClaim)
		a.wantStored(true, "a/topics/x", "a/topics/y")
		b.mustSweep("a/topics/x") // repairs the claim
		a.mustSweep()
		a.wantStored(true, "a/topics/x")
		a.wantStored(false, "a/topics/y")
	})
}

// A restore begins before each call of a sweep in turn. It must either be refused, or keep all that it needs.
func TestRuleT12RestoreDuringASweep(t *testing.T) {
	const backup, object = "a/backups/1", "a/topics/x"
	var accepted, refused int
	for at := 0; accepted+refused == at; at++ {
		simulate(t, func(t *testing.T, a *fixture) {
			a.store(backup, "a/backups/2", object)
			time.Sleep(remote.Grace)
			b, calls, result := a.join("b"), 0, errors.New("not begun")
			a.faults.SetHook(func(remote.Op, string) remotetest.Fault {
				if calls == at {
					_, result = b.ClaimBackup(b.ctx, backup, []byte("manifest"), map[string]bool{object: true})
				}
				calls++
				return remotetest.Fault{}
			})
			a.mustSweep("a/backups/2")
			if errors.Is(result, remote.ErrNotFound) {
				refused++
			} else if result == nil {
				accepted++
				a.wantStored(true, object)
				if got, err := b.ClaimedManifest(b.ctx, backup); string(got) != "manifest" {
					t.Errorf("got %q: %v", got, err)
				}
			}
		})
	}
	if accepted == 0 || refused == 0 {
		t.Errorf("%d restores were accepted, and %d refused", accepted, refused)
	}
}

func TestTakeOversFormAChainAndCanBeUndone(t *testing.T) {
	simulate(t, func(t *testing.T, a *fixture) {
		const ofB, ofTrial = "a/topics/b", "a/topics/trial"
		a.store(ofB, ofTrial, "a/backups/1")
		a.join("trial").mustSweep(ofTrial)
		time.Sleep(remote.Grace)
		b := a.join("b")
		testkit.Must(t, b.TakeOver(b.ctx, "a"))
		b.mustSweep(ofB, "a/backups/1")
		time.Sleep(remote.TakeOverAfter)

		c := a.join("c")
		plan, err := c.PlanTakeOver(c.ctx, "b")
		if err != nil || len(plan) != 2 || plan[0] != (remote.Usage{Cluster: "b"}) ||
			plan[1].Cluster != "a" || plan[1].Backups != 1 || plan[1].TieredObjects != 1 {
			t.Errorf("got %+v: %v", plan, err)
		}
		c.wantOwned("c")
		testkit.Must(t, c.TakeOver(c.ctx, "b"))
		wantError(t, a.join("d").TakeOver(a.ctx, "a"), remote.ErrInUse)
		wantError(t, a.UndoTakeOver(a.ctx, "a", false), remote.ErrInUse)
		testkit.Must(t, c.UndoTakeOver(c.ctx, "b", true))
		c.mustSweep()
		a.wantStored(false, ofB)
		a.wantStored(true, ofTrial)

		testkit.Must(t, c.UndoTakeOver(c.ctx, "b", false))
		c.wantOwned("c")
		b.wantOwned("b", "a")
		testkit.Must(t, a.UndoTakeOver(a.ctx, "a", false))
		a.wantOwned("a")
		b.wantOwned("b")
	})
}

func TestRuleT5FormerIDIsInheritedOnlyIfItStaysUnused(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		f.join("lost")
		live := f.join("live")
		inherit := func(want ...string) {
			t.Helper()
			testkit.Must(t, errors.Join(f.Inherit(f.ctx, "lost"), f.Inherit(f.ctx, "live")))
			f.wantOwned(want...)
		}
		inherit("a")
		time.Sleep(remote.RenewInterval)
		live.mustSweep()
		inherit("a")
		time.Sleep(remote.Grace)
		inherit("a", "lost")
		testkit.Must(t, f.UndoTakeOver(f.ctx, "lost", false))
		inherit("a")
	})
}

func TestLockedBucketIsSwept(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		const lock = 3 * remote.Grace
		f.faults.SetHook(func(op remote.Op, name string) (fault remotetest.Fault) {
			o, err := remote.Stat(f.ctx, f.memory, name)
			if (op == remote.OpPut || op == remote.OpDelete) && err == nil && time.Since(o.Modified) < lock {
				fault.Err = remote.ErrLocked
			}
			return fault
		})
		f.store("a/backups/1", "a/pieces/1", "a/pieces/2")
		time.Sleep(lock)
		f.store("a/marker", "a/backups/2", "a/backups/3")
		time.Sleep(remote.Grace)
		s := keeping("a/backups/3")
		s.Spared = func(_ context.Context, manifests []remote.Object, keep func(string)) error {
			for _, o := range manifests {
				keep(strings.Replace(o.Name, "backups", "pieces", 1))
			}
			return nil
		}
		testkit.Must(t, f.sweep(s))
		f.wantStored(false, "a/backups/1", "a/pieces/1")
		f.wantStored(true, "a/backups/2", "a/pieces/2")
		_ = f.Probe(f.ctx, 1)
		wantCause(t, f.Client, "")
		wantError(t, f.join("b").TakeOver(f.ctx, "a"), remote.ErrInUse)

		time.Sleep(lock)
		testkit.Must(t, f.sweep(s))
		if left := f.memory.Objects("a/"); len(left) != 2 {
			t.Errorf("want the marker and the last backup, got %v", left)
		}
	})
}
