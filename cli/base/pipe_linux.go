package base

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"
)

// readerGrace is how long the reader of a pipe must stay after it has taken the output. A program such as head reads
// more than it needs, and exits at once.
const readerGrace = 50 * time.Millisecond

// AwaitReader waits until the reader of a pipe has taken all output. It returns syscall.EPIPE if the reader exits
// instead, or right afterwards. A command calls it before it settles what it has printed, because a successful write
// has only reached the pipe's buffer. If the output is no pipe, it returns nil at once.
func AwaitReader(c *cli.Context) error {
	out := OutputPipe(c)
	if out == nil {
		return nil
	}

	// The kernel reports a pipe without a reader as an error, even if no event is requested.
	pipe := []unix.PollFd{{Fd: int32(out.Fd())}}
	taken, running := time.Now(), time.Now()
	for wait := 1; time.Since(taken) < readerGrace; wait = min(2*wait, 10) {
		if n, _ := unix.Poll(pipe, wait); n > 0 {
			return syscall.EPIPE
		}
		unread, err := unix.IoctlGetInt(int(pipe[0].Fd), unix.TIOCINQ)
		if err != nil {
			return err
		}
		if unread > 0 {
			taken = time.Now()
		}
		if c.Err() == nil {
			running = time.Now()
		} else if time.Since(running) > InterruptWait {
			return fmt.Errorf("%w while the output was blocked", context.Cause(c.Context))
		}
	}
	return nil
}
