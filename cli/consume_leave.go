package cli

import (
	"context"
	"errors"
	"os/signal"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

const (
	// joinWait is how long a member that goes waits for its client, which waits for a join under way.
	joinWait = time.Second
	// leaveTimeout bounds what is done for the group when the coordinator does not answer.
	leaveTimeout = 5 * time.Second
)

// leaveGroup ends a membership and closes the client. The group would otherwise wait for the member's session to end, and its partitions
// would rest. What was printed is committed by then.
func leaveGroup(c *cli.Context, cl *kgo.Client) {
	cl.AllowRebalance()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), joinWait)
	err := cl.LeaveGroupContext(ctx)
	cancel()
	if errors.Is(err, context.DeadlineExceeded) {
		// A join lasts until all members have joined, or until their sessions have ended. It ends at once when the member is put out.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), leaveTimeout)
		id, epoch := cl.GroupMetadata()
		if m := (operations.GroupMember{Member: id, Epoch: &epoch, Classic: c.String("group-protocol") == "classic"}); id != "" {
			_ = removeMember(ctx, operations.NewClient(cl), c.String("group"), m)
		}
		cancel()
	}
	closeWithTimeout(cl)
}

// closeWithTimeout closes a client, and waits for that no longer than leaveTimeout.
func closeWithTimeout(cl *kgo.Client) {
	closed := make(chan struct{})
	go func() {
		cl.Close()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(leaveTimeout):
	}
}

// handleClosedOutput lets a command end by itself when its pipe or terminal is closed, so that it can leave the group. The result puts the
// signals back.
func handleClosedOutput(c *cli.Context) func() {
	stop := func() {}
	if !signal.Ignored(syscall.SIGHUP) { // it is under nohup
		c.Context, stop = signal.NotifyContext(c.Context, syscall.SIGHUP)
	}
	signal.Ignore(syscall.SIGPIPE) // the write fails instead
	return func() {
		signal.Reset(syscall.SIGPIPE)
		stop()
	}
}

// quietPipe gives a write into a closed pipe the exit code that the signal would have given, and no message: head has what it wants.
func quietPipe(err error) error {
	if errors.Is(err, syscall.EPIPE) {
		return errorf(exitPipeClosed, "")
	}
	return err
}

const exitPipeClosed = 128 + int(syscall.SIGPIPE)
