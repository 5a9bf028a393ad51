package base

import (
	"errors"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"
)

// HandleClosedOutput keeps SIGPIPE and SIGHUP from killing the process, so that the command can settle what is in
// flight when its pipe or terminal closes. The returned function restores the signals.
func HandleClosedOutput(c *cli.Context) func() {
	stop := func() {}
	if !signal.Ignored(syscall.SIGHUP) { // SIGHUP is ignored under nohup.
		c.Context, stop = signal.NotifyContext(c.Context, syscall.SIGHUP)
	}
	signal.Ignore(syscall.SIGPIPE) // a write to a closed pipe then returns an error
	return func() {
		signal.Reset(syscall.SIGPIPE)
		stop()
	}
}

// QuietPipe turns a write to a closed pipe, as in "| head", into the exit code of SIGPIPE without a message.
func QuietPipe(err error) error {
	if errors.Is(err, syscall.EPIPE) {
		return Errorf(ExitPipeClosed, "")
	}
	return err
}

const ExitPipeClosed = 128 + int(syscall.SIGPIPE)
