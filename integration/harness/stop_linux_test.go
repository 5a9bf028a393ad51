package harness

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestAwaitStopReturnsWhenProcessHasStopped(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })

	for range 200 {
		// The second signal finds the process stopped.
		for range 2 {
			testkit.Must(t, cmd.Process.Signal(syscall.SIGSTOP))
			testkit.Must(t, AwaitStop(cmd.Process.Pid))
			status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
			testkit.Must(t, err)
			if !strings.Contains(string(status), "(stopped)") {
				t.Fatalf("got the status\n%s\nwant a stopped process", status)
			}
		}
		testkit.Must(t, cmd.Process.Signal(syscall.SIGCONT))
	}
}
