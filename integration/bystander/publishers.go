package bystander

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// retryPause is how long a troublemaker waits after a refusal or a disconnection.
const retryPause = 200 * time.Millisecond

// A publisher sends the same message as fast as the broker takes it.
type publisher struct {
	protocol Protocol
	to       *destination
	body     []byte
}

// tally counts the messages of some publishers.
type tally struct{ sent, stored atomic.Int64 }

// publish connects publishers, which then run until the clients are closed. A broker may refuse their messages or
// disconnect them, and they try again.
func (c *clients) publish(count int, describe func(i int) publisher) (*tally, error) {
	// Together, they offer as much as a broker has memory.
	windowBytes := c.scenario.scaled(256<<20) / count

	t := &tally{}
	return t, each(count, func(i int) error {
		p := describe(i)
		send, err := c.sender(p.protocol, p.to)
		if err != nil {
			return fmt.Errorf("connect a publisher with %s: %w", p.protocol, err)
		}

		c.running.Go(func() {
			for {
				if err == nil {
					_ = c.pump(send, p.body, windowBytes, t, c.ctx.Done())
				}
				if retry.Sleep(c.ctx, retryPause) != nil {
					return
				}
				send, err = c.sender(p.protocol, p.to)
			}
		})
		return nil
	})
}

// pump sends a message again and again, until the sender fails or stop is closed. It then waits for the outcomes.
func (c *clients) pump(send sendFunc, body []byte, windowBytes int, t *tally, stop <-chan struct{}) error {
	const windowMessages = 4000
	outcomes := make(chan func() error, min(windowBytes/len(body), windowMessages))
	collected := make(chan error, 1)
	go func() { collected <- c.count(outcomes, t) }()
	finish := func(err error) error {
		close(outcomes)
		return errors.Join(err, <-collected)
	}

	for {
		select {
		case <-stop:
			return finish(nil)
		default:
		}
		outcome, err := send(body)
		if err != nil {
			return finish(err)
		}
		t.sent.Add(1)

		select {
		case outcomes <- outcome:
		case err := <-collected:
			return err
		}
	}
}

// count waits for outcomes until the channel is closed or the sender fails.
func (c *clients) count(outcomes <-chan func() error, t *tally) error {
	for outcome := range outcomes {
		switch err := outcome(); {
		case err == nil:
			t.stored.Add(1)
		case !errors.Is(err, errRefused):
			return err
		case len(outcomes) == cap(outcomes):
			// Without a pause, a destination that refuses everything would turn a waiting trouble into a busy one.
			if err := retry.Sleep(c.ctx, retryPause); err != nil {
				return err
			}
		}
	}
	return nil
}
