package partition

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/segment"
)

// lifecycle coordinates stopping the replica. All fields are safe for concurrent use.
type lifecycle struct {
	logger    *slog.Logger
	onFailure func(error)

	failure   atomic.Pointer[error] // the error that has stopped the replica: see failStop
	stopping  atomic.Bool           // Close or Discard has been called
	closing   chan struct{}         // closed when closing begins
	loop      sync.WaitGroup        // the loop, which ends when the replica closes or falls asleep
	closed    chan struct{}         // closed when closing is complete
	bg        sync.WaitGroup        // checkpoint writes, and background work of the loop
	proposing atomic.Bool           // a proposal of the loop is running
}

func (l *lifecycle) failed() error {
	if e := l.failure.Load(); e != nil {
		return *e
	}
	return nil
}

func (l *lifecycle) isClosing() bool {
	select {
	case <-l.closing:
		return true
	default:
		return false
	}
}

// failStop stops this replica, and no other, after an error that Raft cannot tolerate (safety rule 7). It does not
// wait, because it is called on Raft's own goroutines.
func (l *lifecycle) failStop(err error) {
	select {
	case <-l.closed: // the replica is closed; its directory may be deleted or belong to another replica
		return
	default:
	}
	if !l.failure.CompareAndSwap(nil, &err) {
		return
	}
	l.onFailure(err)
}

// checkReadError stops the replica if err, from reading the log, means corruption or an I/O error. Another replica then
// leads, and this one is rebuilt. It returns err.
func (l *lifecycle) checkReadError(err error) error {
	if IsDamage(err) || errors.Is(err, syscall.EIO) {
		l.failStop(fmt.Errorf("%w: %w", ErrCorrupt, err))
	}
	return err
}

// checkWriteError is checkReadError for operations that also write. It stops the replica only for corruption or a
// failed log. Other write and sync errors are retried, and the scrubber detects unreadable sectors.
func (l *lifecycle) checkWriteError(err error) error {
	if IsDamage(err) {
		l.failStop(fmt.Errorf("%w: %w", ErrCorrupt, err))
	} else if errors.Is(err, segment.ErrFailed) {
		l.failStop(err)
	}
	return err
}

// background runs f, which submits a proposal, in a goroutine. It does nothing if the previous such goroutine is still
// running.
func (l *lifecycle) background(f func(ctx context.Context) error) {
	if l.proposing.Swap(true) {
		return
	}
	l.bg.Go(func() {
		defer l.proposing.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		if err := f(ctx); err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrClosed) {
			l.logger.Warn("housekeeping failed", "error", err)
		}
	})
}
