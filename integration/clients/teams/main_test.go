package teams

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// binariesEnv names the directory with the suites' test binaries. If it is set at the start, they are not built again.
const binariesEnv = "BALSA_TEST_SUITES"

// patience is how long a test waits for something that must happen. The machine may be busy.
const patience = 3 * time.Minute

func TestMain(m *testing.M) {
	flag.Parse()
	if harness.Isolated() {
		os.Exit(m.Run())
	}
	err := prepareAndIsolate(context.Background())
	if err != nil {
		fmt.Println(err)
	}
	if err != nil && !errors.Is(err, harness.ErrNoIsolation) {
		os.Exit(1)
	}
}

// prepareAndIsolate does all that needs the network, and then runs the tests in a process without one.
func prepareAndIsolate(ctx context.Context) error {
	isolated, err := harness.Isolate(ctx, os.Args[1:]...)
	if err != nil {
		return fmt.Errorf("SKIP: %w", err)
	}
	bin, err := harness.Build()
	if err != nil {
		return err
	}
	defer harness.RemoveBuild()
	isolated.Env = append(isolated.Env, "BALSA_BIN="+bin)
	if os.Getenv(binariesEnv) != "" {
		return isolated.Run()
	}

	dir, err := os.MkdirTemp("", "balsa-teams-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	for _, s := range suites {
		if err := s.prepare(ctx, filepath.Join(dir, s.name), bin); err != nil {
			return err
		}
	}
	isolated.Env = append(isolated.Env, binariesEnv+"="+dir)
	return isolated.Run()
}

// prepare compiles the suite's tests into a file, and lets them download their programs.
func (s suite) prepare(ctx context.Context, file, broker string) error {
	if !s.selected() {
		return nil
	}
	steps := [][]string{{"go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", file, "."}}
	if !testing.Short() {
		steps = append(steps, []string{file, "-test.run=^TestPrerequisites$"})
	}
	for _, args := range steps {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir, cmd.Env = filepath.Join("..", s.dir), append(os.Environ(), "BALSA_BIN="+broker)
		if s.cgo {
			cmd.Env = append(cmd.Env, "CGO_ENABLED=")
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("prepare the suite %s: %w\n%s", s.name, err, out)
		}
	}
	return nil
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}
