package base

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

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

// OutputPipe returns the command's output if that is a pipe, and nil otherwise.
func OutputPipe(c *cli.Context) *os.File {
	if out, ok := Unescaped(c.App.Writer).(*os.File); ok {
		if info, err := out.Stat(); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
			return out
		}
	}
	return nil
}

// QuietPipe turns a write to a closed pipe, as in "| head", into the exit code of SIGPIPE without a message.
func QuietPipe(err error) error {
	if errors.Is(err, syscall.EPIPE) {
		return Errorf(ExitPipeClosed, "")
	}
	return err
}

const ExitPipeClosed = 128 + int(syscall.SIGPIPE)

// InterruptWait limits the wait for work in flight after a signal. Docker kills a process after ten seconds.
const InterruptWait = 5 * time.Second

// InterruptibleWriter returns a writer that fails if a write is still blocked InterruptWait after the command's context
// has ended, as on a pipe that nobody reads. That write keeps its buffer, so the caller must stop.
func InterruptibleWriter(c *cli.Context, w io.Writer) io.Writer {
	if f, ok := w.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return w // A file waits for no reader, and a goroutine costs as much as a small write.
		}
	}
	return interruptibleWriter{c, w}
}

type interruptibleWriter struct {
	c *cli.Context // HandleClosedOutput may still replace its context.
	w io.Writer
}

func (w interruptibleWriter) Write(p []byte) (int, error) {
	var n int
	done := make(chan error, 1)
	go func() {
		var err error
		n, err = w.w.Write(p)
		done <- err
	}()
	select {
	case err := <-done:
		return n, err
	case <-w.c.Done():
	}
	select {
	case err := <-done:
		return n, err
	case <-time.After(InterruptWait):
		return 0, fmt.Errorf("%w while the output was blocked", context.Cause(w.c.Context))
	}
}
