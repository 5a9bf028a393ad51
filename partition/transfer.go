package partition

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// TransferLeadership transfers the leadership to r, or to the most up-to-date follower if r is zero. The target must be
// a voter: a transfer to a learner would only depose the leader.
//
// New appends wait meanwhile. Those in flight are committed first, because a failed transfer would drop some of them
// and keep later ones (safety rule 15). After a failure, appends resume in a new ticket epoch.
func (p *Partition) TransferLeadership(ctx context.Context, r Replica) error {
	p.mu.Lock()
	for p.sleep.standsIn() {
		p.mu.Unlock()
		if err := p.sleep.Wake(ctx); err != nil {
			return err
		}
		p.mu.Lock()
	}
	err := p.servingLocked()
	if err == nil && p.leadership.isPaused() {
		err = errors.New("partition: leadership is being handed over already")
	}
	if err != nil {
		p.mu.Unlock()
		return err
	}
	term := p.leadership.currentTerm()
	p.leadership.pause()
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, transferLimit)
	defer cancel()
	err = p.transfer(ctx, r, term)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leadership.currentTerm() != term {
		return err
	}
	if err == nil {
		err = errors.New("partition: leadership did not move")
	}

	// Appends resume in a new ticket epoch, after a fence.
	if p.pipeline.count() == 0 {
		p.newEpoch()
	}
	p.leadership.transferFailed()
	p.wakeup.signal()
	return err
}

// transferAftermath is how long the election that follows a transfer is expected to take at most.
const transferAftermath = time.Second

// JustTransferred reports whether this replica has given up its leadership on purpose a moment ago, so that its
// successor is about to be known.
func (p *Partition) JustTransferred() bool {
	return p.leading.Load() < 0 && time.Since(time.Unix(0, p.transferredAt.Load())) < transferAftermath
}

// transferLimit limits a leadership transfer, during which appends wait, regardless of the caller's context.
const transferLimit = 30 * time.Second

func (p *Partition) transfer(ctx context.Context, r Replica, term uint64) error {
	for {
		p.mu.Lock()
		n := p.pipeline.count()
		gone := p.leadership.currentTerm() != term
		room := p.pipeline.capacityChanged()
		p.mu.Unlock()
		if gone {
			return nil
		}
		if n == 0 {
			break
		}
		select {
		case <-room:
		case <-ctx.Done():
			return fmt.Errorf("hand over leadership: %d appends in flight: %w", n, ctx.Err())
		case <-p.life.closing:
			return ErrClosed
		}
	}
	g := p.group.running.Load()
	if g == nil {
		return nil // the leadership was lost, and the replica has since fallen asleep
	}
	target, err := p.followers.transferTarget(r)
	if err != nil {
		return err
	}
	if gone, err := p.awaitCaughtUp(ctx, target, term); err != nil || gone {
		return err
	}
	p.transferredAt.Store(time.Now().UnixNano())
	done := make(chan error, 1)
	go func() {
		done <- g.await(g.raft.LeadershipTransferToServer(target.ServerID(), raft.ServerAddress(target.String())))
	}()
	select {
	case err = <-done:
	case <-ctx.Done():
		return fmt.Errorf("hand over leadership to %s: %w", target, ctx.Err())
	case <-g.ended:
		return nil
	case <-p.life.closing:
		return ErrClosed
	}
	p.wakeup.signal()
	if err != nil {
		return fmt.Errorf("hand over leadership to %s: %w", target, err)
	}
	// Raft has transferred the leadership. Wait until the loop has noticed.
	for {
		p.mu.Lock()
		gone := p.leadership.currentTerm() != term
		room := p.pipeline.capacityChanged()
		p.mu.Unlock()
		if gone {
			return nil
		}
		select {
		case <-room:
		case <-ctx.Done():
			return ctx.Err()
		case <-p.life.closing:
			return ErrClosed
		}
	}
}

// catchUpLimit limits the wait for the target to catch up.
const catchUpLimit = 5 * time.Second

// awaitCaughtUp waits until the target has the whole log. Raft itself would wait without a time limit. If the target's
// disk hung, Raft would then reject appends in this term and in every later term in which this replica leads. The
// result gone is true if this replica no longer leads in the given term.
func (p *Partition) awaitCaughtUp(ctx context.Context, target Replica, term uint64) (gone bool, err error) {
	if p.o.ReplicaLag == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpLimit)
	defer cancel()
	for {
		_, match, ok := p.o.ReplicaLag(target)
		p.mu.Lock()
		gone := p.leadership.currentTerm() != term
		p.mu.Unlock()
		if gone || ok && match >= p.log.LastIndex() {
			return gone, nil
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			return false, fmt.Errorf("hand over leadership to %s: it has not caught up: %w", target, ctx.Err())
		case <-p.life.closing:
			return false, ErrClosed
		}
	}
}
