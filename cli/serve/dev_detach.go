package serve

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// devLog is the file in the data directory that receives the output of balsa dev --detach.
const devLog = "balsa-dev.log"

// detachDev starts the cluster in another process, and shows its output until it is ready. If that fails, no process
// remains.
func detachDev(c *cli.Context) error {
	if os.Getpid() == 1 {
		return base.Usagef("dev: the container would end with this command; use docker run --detach instead")
	}
	dir := devDir(c)
	cmd, err := spawnDev(c, dir)
	if err != nil {
		return err
	}
	if err := awaitDetached(c, dir, cmd); err != nil {
		_ = cmd.Process.Kill() // It may have exited.
		return err
	}
	base.Notef(c, "the log is %s; to stop the cluster, run %s dev stop all --data-dir %s",
		filepath.Join(dir, devLog), base.ProgramName(), humanize.Shell(dir))
	return nil
}

// spawnDev repeats the command without --detach.
func spawnDev(c *cli.Context, dir string) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, "dev")
	for _, f := range c.Command.Flags {
		switch name := f.Names()[0]; {
		case name == "set":
			for _, setting := range c.StringSlice(name) {
				cmd.Args = append(cmd.Args, "--set="+setting)
			}
		case name != "detach" && c.IsSet(name):
			cmd.Args = append(cmd.Args, fmt.Sprintf("--%s=%v", name, c.Value(name)))
		}
	}
	log, err := createDevLog(dir)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, detached()
	return cmd, cmd.Start()
}

// createDevLog empties the log. It is opened for appending, because the previous process may not have exited yet, and
// would otherwise write at its old position.
func createDevLog(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(dir, devLog), os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o600)
}

func awaitDetached(c *cli.Context, dir string, cmd *exec.Cmd) error {
	log, err := os.Open(filepath.Join(dir, devLog))
	if err != nil {
		return err
	}
	defer log.Close()
	showLog := func() { _, _ = io.Copy(c.App.ErrWriter, log) }
	defer showLog()
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // ProcessState has the result.
		close(exited)
	}()
	ctx, cancel := context.WithTimeoutCause(c.Context, devStartTimeout,
		base.Errorf(base.ExitUnhealthy, "the cluster was not ready within %v, and was stopped", devStartTimeout))
	defer cancel()
	for poll := time.Tick(devReadyPoll); ; showLog() {
		select {
		case <-exited:
			return base.Errorf(max(cmd.ProcessState.ExitCode(), base.ExitFailed), "the cluster did not start")
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-poll:
		}
		if _, err := askDev(ctx, dir, devRequest{Action: "status"}); err == nil {
			return nil
		}
	}
}
