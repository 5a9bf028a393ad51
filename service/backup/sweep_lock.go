package backup

import (
	"cmp"
	"context"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

const allUsers = math.MaxInt32

// sweepLock is held either by one sweep or deletion, or by any backups, verifications and starts of a restore.
type sweepLock struct {
	users    *semaphore.Weighted                     // a sweep takes all units, and any other user one
	endSweep atomic.Pointer[context.CancelCauseFunc] // interrupts the latest sweep
}

// exclusive runs f with the lock. It polls, so that it does not delay further users while it waits.
func (l *sweepLock) exclusive(ctx context.Context, f func(context.Context) error) error {
	for !l.users.TryAcquire(allUsers) {
		if retry.Sleep(ctx, time.Second) != nil {
			return context.Cause(ctx)
		}
	}
	defer l.users.Release(allUsers)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	l.endSweep.Store(&cancel)
	if err := f(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// share waits for a running sweep, and prevents further ones until release.
func (l *sweepLock) share(ctx context.Context) error { return l.users.Acquire(ctx, 1) }

// interrupt is like share, but ends a running sweep.
func (l *sweepLock) interrupt(ctx context.Context) error {
	for !l.users.TryAcquire(1) {
		if cancel := l.endSweep.Load(); cancel != nil {
			(*cancel)(remote.ErrYielded)
		}
		if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (l *sweepLock) release() { l.users.Release(1) }
