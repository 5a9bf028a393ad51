package serve

import (
	"fmt"
	"os"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
)

// StopCommand replaces kill(1), which the image lacks. Kubernetes signals a container only once, and ignores a shorter
// grace period for a pod that is already terminating.
func StopCommand() *cli.Command {
	return &cli.Command{
		Name: "stop", Usage: "send SIGTERM to the broker in this container",
		Description: `The first signal starts a graceful stop. A second one stops the broker immediately, even if
the cluster needs it. The command works only in the container image.

Examples:
  balsa stop`,
		Flags:  []cli.Flag{base.OutputFlag()},
		Action: stopBrokers,
	}
}

func stopBrokers(c *cli.Context) error {
	if c.Args().Present() {
		return base.Usagef("stop takes no arguments; to stop a broker of balsa dev, run balsa dev stop")
	}
	if !container.Inside() {
		return base.Usagef("stop works only in the container image; elsewhere, use systemctl, kill or balsa dev stop")
	}
	processes := container.FindBrokers().Processes
	if len(processes) == 0 {
		return base.Errorf(base.ExitUnreachable, "no broker of this user runs in this container")
	}

	// The message comes first, because this command ends with the container.
	if !base.JSONOutput(c) {
		fmt.Fprintln(c.App.Writer, "sending SIGTERM to the broker")
	} else if err := base.PrintJSON(c.App.Writer, map[string][]int{"processes": processes}); err != nil {
		return err
	}
	for _, id := range processes {
		process, err := os.FindProcess(id)
		if err == nil {
			err = process.Signal(syscall.SIGTERM)
		}
		if err != nil {
			return fmt.Errorf("signal process %d: %w", id, err)
		}
	}
	return nil
}
