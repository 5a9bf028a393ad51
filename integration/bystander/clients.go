package bystander

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/internal/retry"
)

// clients owns the sockets and goroutines of one bystander or one trouble. All of them end with its context.
type clients struct {
	scenario *Scenario
	name     string
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup
	traffic  atomic.Int64 // the bytes that all sockets have read and written

	// The fields below are set before the first socket is opened.
	protected bool          // the scenario fails if a broker closes one of the sockets
	obstacle  obstacle      // what keeps the clients from receiving, until resumed is closed
	resumed   chan struct{} // see obstacle
}

// An obstacle is a way in which a consumer holds back its deliveries.
type obstacle int

const (
	noObstacle obstacle = iota
	notReading
	notAcknowledging
	closedWindow // the incoming window of its AMQP 1.0 session is 0
)

func (s *Scenario) newClients(ctx context.Context, name string) *clients {
	c := &clients{scenario: s, name: name, resumed: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(ctx)
	return c
}

// close resets all sockets, and waits for the goroutines.
func (c *clients) close() {
	c.cancel()
	c.running.Wait()
}

// fail ends the scenario, unless the clients are being closed.
func (c *clients) fail(err error) {
	if c.ctx.Err() == nil {
		c.scenario.Fail(fmt.Errorf("%s: %w", c.name, err))
	}
}

// run calls f in a goroutine. An error ends the scenario.
func (c *clients) run(f func() error) {
	c.running.Go(func() {
		if err := f(); err != nil {
			c.fail(err)
		}
	})
}

// awaitResume blocks until the obstacle is removed.
func (c *clients) awaitResume() error {
	select {
	case <-c.resumed:
		return nil
	case <-c.ctx.Done():
		return c.ctx.Err()
	}
}

// settle gives a load the time to fill the buffers of the brokers. It returns when a counter of the load has stopped,
// or after a few seconds for clients that keep retrying. On a slow machine, it can return too early. That can hide a
// fault, but cannot report one.
func settle(ctx context.Context, activity *atomic.Int64) error {
	const silence, longest = 300 * time.Millisecond, 3 * time.Second
	for began := time.Now(); time.Since(began) < longest; {
		before := activity.Load()
		if err := retry.Sleep(ctx, silence); err != nil {
			return err
		}
		if before > 0 && activity.Load() == before {
			break
		}
	}
	return nil
}

// each calls f for the numbers below count. It makes only a few calls at once, because a broker limits the connections
// that are in their handshake.
func each(count int, f func(i int) error) error {
	var calls errgroup.Group
	calls.SetLimit(24)
	for i := range count {
		calls.Go(func() error { return f(i) })
	}
	return calls.Wait()
}
