package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
)

// isolatedEnv is set in the processes that Isolate starts.
const isolatedEnv = "HARNESS_ISOLATED"

// ErrNoIsolation means that this machine does not let the process create namespaces.
var ErrNoIsolation = errors.New("cannot create a network namespace (needs Linux, bash, unshare and iproute2)")

// Isolated reports whether this process was started by a command from Isolate.
func Isolated() bool { return os.Getenv(isolatedEnv) != "" }

// Isolate returns a command that runs this program again, with the given arguments and the same output, in a network
// namespace that has only loopback. Nothing in the namespace can reach another machine, whichever addresses a client
// library has built in. The namespace has its own /run, so that the names of its Networks collide with no others.
// All processes that the program starts end with it.
func Isolate(ctx context.Context, args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	unshare := []string{"--net", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if os.Geteuid() != 0 {
		unshare = append(unshare, "--map-root-user")
	}
	unshare = append(unshare, "bash", "-c", `ip link set lo up && mount -t tmpfs none /run && exec "$@"`, "bash")
	probe := exec.CommandContext(ctx, "unshare", slices.Concat(unshare, []string{"true"})...)
	if out, err := probe.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %w: %s", ErrNoIsolation, err, out)
	}
	cmd := exec.CommandContext(ctx, "unshare", slices.Concat(unshare, []string{self}, args)...)
	cmd.Env = append(os.Environ(), isolatedEnv+"=1")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd, nil
}
