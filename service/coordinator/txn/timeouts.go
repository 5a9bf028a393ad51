package txn

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// every calls f periodically, reading the interval anew each time.
func (c *Coordinator) every(interval func() time.Duration, f func()) {
	for retry.Sleep(c.ctx, interval()) == nil {
		f()
	}
}

func (c *Coordinator) abortInterval() time.Duration { return c.config().TransactionAbortInterval() }
func (c *Coordinator) expireInterval() time.Duration {
	return c.config().TransactionalIDExpirationInterval()
}

const (
	// sweepAtOnce limits a sweep's concurrent decisions per partition. sweepTime limits the sweep's duration, so that
	// one hanging disk does not stop the checks of other partitions.
	sweepAtOnce = 64
	sweepTime   = 10 * time.Second
)

// abortOverdue aborts the transactions that have exceeded their timeout. That fences the producer, which can recover
// with InitProducerId.
func (c *Coordinator) abortOverdue() {
	c.sweep(func(l *Lead) (ids []string) {
		for _, t := range l.open() {
			if l.overdue(t.ID) {
				ids = append(ids, t.ID)
			}
		}
		return ids
	}, func(l *Lead, t *Txn) error {
		if !l.overdue(t.ID) {
			return nil
		}
		c.log.Info("Aborting a transaction that timed out", "transactional_id", t.ID, "producer_id", t.Producer.ID,
			"epoch", t.Producer.Epoch, "timeout_ms", t.TimeoutMillis)
		c.timeouts.Add(1)
		return l.append(t, nil, &decision{next: t.fence(c.median(), true)})
	})
}

// expireIDs deletes the ids that have been unused for transactional.id.expiration.ms.
func (c *Coordinator) expireIDs() {
	if _, err := c.node.Clock(); err != nil {
		c.log.Warn("Expiry of transactional ids is suspended", "err", err)
		return
	}
	now, after := c.now().UnixMilli(), c.config().TransactionalIDExpiration().Milliseconds()
	c.sweep(func(l *Lead) (ids []string) {
		l.View(func(s *State) {
			for id, t := range s.txns {
				if t.expired(now, after) {
					ids = append(ids, id)
				}
			}
		})
		return ids
	}, func(l *Lead, t *Txn) error {
		if !t.expired(c.now().UnixMilli(), after) {
			return nil
		}
		c.expired.Add(1)
		return l.Append(coordinator.Record{Key: encodeKey(t.ID)})
	})
}

// sweep calls find for each partition that this broker leads. For each id that find returns, it calls decide with the
// id's lock held.
func (c *Coordinator) sweep(find func(*Lead) []string, decide func(*Lead, *Txn) error) {
	leads, _ := c.logs.Leads()
	ctx, cancel := context.WithTimeout(c.ctx, sweepTime)
	defer cancel()
	var wg sync.WaitGroup
	for _, l := range leads {
		wg.Go(func() { l.sweep(ctx, find(l), decide) })
	}
	wg.Wait()
}

func (l *Lead) sweep(ctx context.Context, ids []string, decide func(*Lead, *Txn) error) {
	var decisions errgroup.Group
	decisions.SetLimit(sweepAtOnce)
	for _, id := range ids {
		if ctx.Err() != nil {
			break
		}
		decisions.Go(func() error {
			err := l.Decide(ctx, id, func() error {
				t := l.get(id)
				if t == nil {
					return nil
				}
				return decide(l, t)
			})
			if err != nil && l.Context().Err() == nil && l.c.ctx.Err() == nil {
				l.c.log.Warn("Cannot abort or expire a transactional id", "transactional_id", id, "err", err)
			}
			return nil
		})
	}
	_ = decisions.Wait() // failures are logged
}
