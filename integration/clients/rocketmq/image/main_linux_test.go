package image

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const repository = "../../../.."

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == clientCommand {
		os.Exit(runClients(os.Args[2:]))
	}
	defer harness.RemoveBuild()
	m.Run()
}

// options are the arguments of `docker run`.
type options struct {
	args, env []string
	user      string
	tmpfs     string            // a mount point
	ports     map[int]int       // the host's port for each published port; 0 selects a random one
	volumes   map[string]string // the name of the volume at each path
}

// An engine runs containers of the image on one network. The container that started last has the name "balsa" there.
type engine interface {
	start(t testing.TB, o options) container
	// onHost and asNeighbour call runClients on the host, or in another container.
	onHost(t testing.TB, targets ...string) error
	asNeighbour(t testing.TB, targets ...string) error
}

type container interface {
	exec(args ...string) (string, error)
	// health returns nil if the image's health check succeeds.
	health() error
	// published returns the host's address for a port.
	published(port int) string
	running() bool
	logs() string
	// remove stops and deletes the container, but keeps its named volumes. It may be called again.
	remove()
}

// startHealthy starts a container and waits until it is healthy.
func startHealthy(t testing.TB, e engine, o options) container {
	t.Helper()
	c := e.start(t, o)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.logs())
		}
	})
	testkit.Until(t, "the broker reports that it is ready", func() bool {
		return strings.Contains(c.logs(), " is ready: ") || !c.running()
	})
	if !c.running() {
		t.Fatal("the container has exited")
	}
	testkit.UntilOK(t, "the container is healthy", c.health)
	return c
}

// buildContext returns the directory from which `make image` would build the binary under test.
func buildContext(t testing.TB) string {
	dir := t.TempDir()
	must(t, repository+"/deploy/image/context.sh", value(harness.Build())(t), dir)
	return dir
}

// value returns a function that returns v, or fails a test with err.
func value[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		testkit.Must(t, err)
		return v
	}
}

func output(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func must(t testing.TB, program string, args ...string) string {
	t.Helper()
	return value(output(exec.Command(program, args...)))(t)
}

func contains(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}
