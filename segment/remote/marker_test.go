package remote_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

// keeping returns a sweep in which only the given objects are referenced.
func keeping(names ...string) remote.Sweep {
	return remote.Sweep{
		Referenced: func(_ context.Context, _ []string, keep func(string)) (bool, error) {
			for _, name := range names {
				keep(name)
			}
			return true, nil
		},
		Confirm: func(context.Context) error { return nil },
	}
}

func (f *fixture) sweep(s remote.Sweep) error {
	_, err := f.Sweep(f.ctx, s)
	return err
}

func TestRuleT5WritesNeedTheMarker(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		f.store("a/pieces/old")
		testkit.Must(t, f.memory.Delete(f.ctx, "a/marker"))
		time.Sleep(2 * remote.Grace)
		wantError(t, f.Put(f.ctx, "a/pieces/new", remote.Bytes(nil)), remote.ErrNoMarker)
		wantError(t, f.Delete(f.ctx, "a/pieces/old"), remote.ErrNoMarker)
		wantError(t, f.sweep(keeping()), remote.ErrNoMarker)
		wantCause(t, f.Client, remote.NoMarker)
		f.wantStored(false, "a/marker", "a/pieces/new")
		f.wantStored(true, "a/pieces/old")
	})
}

func TestRuleT5OtherClustersAreOnlyRead(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		others := []string{"b/marker", "b/topics/x", "ab/topics/x"}
		f.store(others...)
		time.Sleep(2 * remote.Grace)
		for _, name := range others {
			wantError(t, f.Put(f.ctx, name, remote.Bytes(nil)), remote.ErrForeign)
			wantError(t, f.Delete(f.ctx, name), remote.ErrForeign)
			testkit.Must(t, f.Get(f.ctx, name, 0, make([]byte, 1)))
		}
		testkit.Must(t, f.sweep(keeping()))
		f.wantStored(true, others...)
	})
}

func TestRuleT5TakeOverWaitsForAnHourOfSilence(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		old := remotetest.NewClient(t, f.memory, "old")
		f.store("old/topics/used", "old/topics/unused")
		time.Sleep(2 * remote.Grace)
		_, err := old.RenewMarker(f.ctx)
		testkit.Must(t, err)
		time.Sleep(remote.TakeOverAfter - time.Second)
		wantError(t, f.TakeOver(f.ctx, "old"), remote.ErrInUse)
		wantError(t, f.TakeOver(f.ctx, "unknown"), remote.ErrNotFound)
		wantError(t, f.TakeOver(f.ctx, "a"), remote.ErrName)
		wantError(t, f.TakeOver(f.ctx, "old/topics"), remote.ErrName)

		time.Sleep(time.Second)
		for range 2 {
			testkit.Must(t, f.TakeOver(f.ctx, "old"))
		}
		testkit.Must(t, f.sweep(keeping("old/topics/used")))
		f.wantStored(true, "old/topics/used", "old/marker")
		f.wantStored(false, "old/topics/unused")

		// The old cluster returns. It must not delete what only the new cluster refers to.
		_, err = old.Sweep(f.ctx, keeping())
		wantError(t, err, remote.ErrTakenOver)
		wantError(t, old.Put(f.ctx, "old/topics/new", remote.Bytes(nil)), remote.ErrTakenOver)
		wantError(t, old.CreateMarker(f.ctx), remote.ErrTakenOver)
		wantCause(t, old, remote.TakenOver)
		f.wantStored(true, "old/topics/used")
	})
}

func TestRuleT5OnlyOneRunningClusterOwnsTheObjects(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		owns := func(c *remote.Client, want ...string) {
			t.Helper()
			_, err := c.RenewMarker(f.ctx)
			got, other := c.Owned(f.ctx)
			if testkit.Must(t, errors.Join(err, other)); !slices.Equal(got, want) {
				t.Errorf("owns %q, want %q", got, want)
			}
		}
		f.store("old/marker")
		time.Sleep(remote.TakeOverAfter)
		testkit.Must(t, f.TakeOver(f.ctx, "old"))
		b := remotetest.NewClient(t, f.memory, "b")
		wantError(t, b.TakeOver(f.ctx, "old"), remote.ErrInUse)
		time.Sleep(remote.TakeOverAfter)
		testkit.Must(t, b.TakeOver(f.ctx, "old"))
		owns(b, "b", "old")
		owns(f.Client, "a") // both are running now, and neither knows what the other needs
		owns(b, "b")
	})
}

func TestRuleT4SweepKeepsReferencedAndYoungObjects(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		used := []string{"a/backups/2", "a/pieces/d/used", "a/topics/t/0/used"}
		unused := []string{"a/backups/1", "a/pieces/d/unused", "a/topics/t/0/unused", "a/checks/1", "a/uploads/1"}
		f.store(slices.Concat(used, unused, []string{"a/future/x"})...)
		time.Sleep(time.Second)
		f.store("a/topics/t/0/young")
		time.Sleep(remote.Grace - time.Second)
		var deleted []string
		f.faults.SetHook(func(op remote.Op, name string) remotetest.Fault {
			if op == remote.OpDelete {
				deleted = append(deleted, name)
			}
			return remotetest.Fault{}
		})
		swept, err := f.Sweep(f.ctx, keeping(used...))
		testkit.Must(t, err)
		if !slices.Equal(deleted, unused) { // the manifest first
			t.Errorf("deleted %q, want %q", deleted, unused)
		}
		if want := (remote.Swept{KeptObjects: 4, KeptBytes: 4, DeletedObjects: 5, DeletedBytes: 5}); swept != want {
			t.Errorf("got %+v, want %+v", swept, want)
		}
	})
}

// behind is a store whose clock is a year behind the broker's.
type behind struct{ remote.Store }

func (s behind) List(ctx context.Context, prefix string, visit func(remote.Object) error) error {
	return s.Store.List(ctx, prefix, func(o remote.Object) error {
		o.Modified = o.Modified.AddDate(-1, 0, 0)
		return visit(o)
	})
}

func TestRuleT4AgesUseTheClockOfTheStore(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		f.store("old/marker", "a/topics/young")
		f.Client = remotetest.NewClient(t, behind{f.memory}, "a")
		testkit.Must(t, f.sweep(keeping()))
		f.wantStored(true, "a/topics/young")
		wantError(t, f.TakeOver(f.ctx, "old"), remote.ErrInUse)
	})
}

func TestRuleT4NothingIsDeletedInDoubt(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		all := []string{"a/backups/1", "a/pieces/x", "a/topics/x"}
		f.store(all...)
		time.Sleep(2 * remote.Grace)
		errDoubt := errors.New("no response")

		incomplete := keeping()
		incomplete.Referenced = func(_ context.Context, _ []string, keep func(string)) (bool, error) {
			keep("a/backups/1")
			return true, errDoubt
		}
		wantError(t, f.sweep(incomplete), errDoubt)

		deposed := keeping("a/backups/1")
		deposed.Confirm = func(context.Context) error { return errDoubt }
		wantError(t, f.sweep(deposed), errDoubt)

		// The newest backup is first so young that it is kept anyway, and then is not.
		f.store("a/backups/2")
		if f.sweep(keeping()) == nil {
			t.Error("a sweep that keeps no backup succeeded")
		}
		time.Sleep(2 * remote.Grace)
		if f.sweep(keeping("a/backups/1")) == nil {
			t.Error("a sweep that does not keep the newest backup succeeded")
		}
		f.wantStored(true, append(all, "a/backups/2")...)
	})
}
