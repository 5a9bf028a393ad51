package serve

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/server"
)

var errStopHangs = fmt.Errorf("the broker did not stop within %v, probably because its disk hangs; "+
	"its next start recovers as after a crash", server.ExitLimit)

// withExitLimit limits how long a command that runs brokers continues after a signal, even if they are still starting.
func withExitLimit(action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		return awaitExit(c.Done(), c.Duration(stopWaitFlag)+server.ExitLimit, func() error { return action(c) })
	}
}

// awaitExit returns the result of run, but waits at most limit after the channel stopping is closed. After
// errStopHangs the broker still has its files open, so the process must exit.
func awaitExit(stopping <-chan struct{}, limit time.Duration, run func() error) error {
	done := make(chan error, 1)
	go func() { done <- run() }()
	select {
	case err := <-done:
		return err
	case <-stopping:
	}
	select {
	case err := <-done:
		return err
	case <-time.After(limit):
		return errStopHangs
	}
}
