package serve

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestMain lets dev --detach start the test binary. That process ends by itself even if the test is killed.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "dev" {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		err := runDevCommand(ctx, DevCommand(), os.Stdout, os.Args[2:]...)
		cancel()
		fmt.Println(err)
		os.Exit(base.ExitCode(err))
	}
	m.Run()
}

func TestDevRunsInTheBackgroundUntilPurged(t *testing.T) {
	dir := t.TempDir()
	start, in := append(devTestFlags(t, dir), "-d", "-n", "1"), []string{"--data-dir", dir}
	run := func(flags []string, args string, code int, says string) {
		t.Helper()
		var out strings.Builder
		err := runDevCommand(t.Context(), DevCommand(), &out, slices.Concat(flags, strings.Fields(args))...)
		if base.ExitCode(err) != code || !strings.Contains(fmt.Sprint(&out, err), says) {
			t.Fatalf("dev %s: %s%v", args, &out, err)
		}
	}
	defer runDevCommand(t.Context(), DevCommand(), io.Discard, "--data-dir", dir, "stop", "all")
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "notes"), nil, 0o600))

	run(start, "--set num.partitions=x", base.ExitUsage, "num.partitions")
	run(start, "--dry-run", base.ExitUsage, "only to dev purge")
	run(start, "", base.ExitOK, "is ready")
	run(start, "", base.ExitFailed, "another balsa dev")
	run(devTestFlags(t, dir), "", base.ExitFailed, "is already running")
	run(in, "purge 1", base.ExitUsage, "take no broker")
	run(in, "--dry-run purge", base.ExitOK, "broker-1")
	run(in, "-o json status", base.ExitOK, `"state": "ready"`)
	run(in, "stop all", base.ExitOK, "stopped")
	run(in, "status", base.ExitUnreachable, "")

	lock, err := datadir.Lock(filepath.Join(dir, "broker-1"))
	testkit.Must(t, err)
	run(in, "purge", base.ExitFailed, "nothing was deleted")
	lock.Release()

	run(start, "", base.ExitOK, "is ready")
	run(in, "purge", base.ExitOK, "deleted the data of 1 broker")
	run(in, "purge", base.ExitOK, "has no data")
	if left, err := os.ReadDir(dir); len(left) != 1 || left[0].Name() != "notes" {
		t.Errorf("the directory has %v, %v", left, err)
	}
}

// The process of a stopped cluster may still write to the log when the next one has started.
func TestLateOutputDoesNotOverwriteTheNextDevLog(t *testing.T) {
	dir := t.TempDir()
	previous, err := createDevLog(dir)
	testkit.Must(t, err)
	defer previous.Close()
	fmt.Fprintln(previous, "old")

	next, err := createDevLog(dir)
	testkit.Must(t, err)
	defer next.Close()
	fmt.Fprintln(previous, "late")
	fmt.Fprintln(next, "ready")

	if text, err := os.ReadFile(next.Name()); string(text) != "late\nready\n" {
		t.Errorf("the log is %q, %v", text, err)
	}
}

// ExitUnreachable would tell purge and --detach that no cluster runs.
func TestRequestToAFrozenDevFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, frozen := net.Pipe()
		go io.Copy(io.Discard, frozen)
		_, err := exchangeWithDev(t.Context(), conn, "data", devRequest{Action: devStopAll})
		if base.ExitCode(err) != base.ExitFailed || !strings.Contains(err.Error(), "may still") {
			t.Errorf("exit code %d: %v", base.ExitCode(err), err)
		}
	})
}
