package walk

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

const (
	// commandTimeout ends a command that hangs.
	commandTimeout = 3 * time.Minute
	exitUsage      = 2
)

// Try runs a balsa command as a step, and returns all that it has printed. The steps call the cluster by the given
// name. A command that hangs or is not understood fails the test, so that neither can pass for a refusal.
func (w *Walk) Try(name string, c *harness.Cluster, args ...string) (output string, ok bool) {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, cmp.Or(c.Nodes[0].Binary, c.Binary()), args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "BALSA_") })
	cmd.Env = append(cmd.Env, "BALSA_BROKERS="+strings.Join(c.Bootstrap(), ","))
	out, err := cmd.CombinedOutput()
	status := cmd.ProcessState.ExitCode()
	w.Step("%s: balsa %s (exit status %d)\n%s", name, strings.Join(args, " "), status, out)
	if status < 0 || status == exitUsage {
		w.Fatalf("%s: balsa %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out), err == nil
}

// Command is Try for a command that must succeed.
func (w *Walk) Command(name string, c *harness.Cluster, args ...string) string {
	w.Helper()
	out, ok := w.Try(name, c, args...)
	if !ok {
		w.Fatalf("%s: balsa %s has failed:\n%s", name, strings.Join(args, " "), out)
	}
	return out
}

// HasCommand reports whether a cluster's binary has a command.
func (w *Walk) HasCommand(c *harness.Cluster, command ...string) bool {
	binary := cmp.Or(c.Nodes[0].Binary, c.Binary())
	return exec.CommandContext(w.Context(), binary, append(command, "--help")...).Run() == nil
}
