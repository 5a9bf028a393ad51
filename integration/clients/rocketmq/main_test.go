package rocketmq

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/rlog"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
)

var onPeer = flag.Bool("peer", false, "run against Apache RocketMQ instead of Balsa")

// patience is how long a test waits for something that must happen. The clients have timers of up to a minute, and the
// machine may be busy.
const patience = 3 * time.Minute

// scratchEnv names a temporary directory that all tests share. It is the variable that tells the Go client where
// broadcasting consumers store their offsets, which would otherwise be in the home directory.
const scratchEnv = "rocketmq.client.localOffsetStoreDir"

func TestMain(m *testing.M) {
	flag.Parse()
	if harness.Isolated() {
		if os.Getenv("ROCKETMQ_GO_LOG_LEVEL") == "" {
			rlog.SetLogLevel("fatal") // The Go client logs every failed request, and the tests cause thousands.
		}
		os.Exit(m.Run())
	}
	code, err := downloadAndIsolate()
	switch {
	case errors.Is(err, harness.ErrNoIsolation):
		fmt.Println("SKIP:", err)
	case err != nil:
		fmt.Println(err)
		code = 1
	}
	os.Exit(code)
}

// downloadAndIsolate does all that needs the network, and then runs the tests in a process without one.
func downloadAndIsolate() (code int, err error) {
	ctx := context.Background()
	cmd, err := harness.Isolate(ctx, os.Args[1:]...)
	if err != nil {
		return 0, err
	}
	bin, err := harness.Build()
	if err != nil {
		return 0, err
	}
	defer harness.RemoveBuild()
	dir, err := os.MkdirTemp("", "balsa-rocketmq-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	python, err := installReleased(ctx, dir)
	if err != nil {
		return 0, err
	}
	cmd.Env = append(cmd.Env, "BALSA_BIN="+bin, scratchEnv+"="+dir, python)
	packages, err := installGRPCPackages(ctx)
	if err != nil {
		return 0, err
	}
	cmd.Env = append(cmd.Env, packages...)
	if err := downloadJars(ctx); errors.Is(err, peers.ErrUnavailable) {
		cmd.Env = append(cmd.Env, noJavaEnv+"="+err.Error())
	} else if err != nil {
		return 0, err
	}
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode(), nil
	}
	return 0, err
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// await waits until check returns nil.
func await(t *testing.T, what string, check func() error) {
	t.Helper()
	if err := harness.Until(deadline(t), 100*time.Millisecond, what, check); err != nil {
		t.Fatal(err)
	}
}
