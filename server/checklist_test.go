package server

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The limit belongs to the process, so the test repeats itself in a child with a lower one.
func TestChecklistFindsALowLimitOnOpenFiles(t *testing.T) {
	if runtime.GOOS == "windows" {
		return // There is no such limit.
	}
	if os.Getenv("CHECKLIST_CHILD") != "" {
		fmt.Println(checkOpenFiles(raiseFileLimit()))
		return
	}
	const script = `ulimit -n 1000 && exec "$0" -test.run "$1"`
	child := exec.CommandContext(t.Context(), "sh", "-c", script, os.Args[0], t.Name())
	child.Env = append(os.Environ(), "CHECKLIST_CHILD=1")
	out, err := child.CombinedOutput()
	if want := "failed the process may open 1000 files"; err != nil || !strings.Contains(string(out), want) {
		t.Errorf("the child printed %q and ended with %v, want %q", out, err, want)
	}
}

func TestChecklistFindsAWrongClock(t *testing.T) {
	t.Parallel()
	_, first := launchIn(t, nil, Environment{})
	behind := Environment{Now: func() time.Time { return time.Now().Add(-10 * time.Second) }}
	launchIn(t, map[string]string{"node.id": "2", "balsa.join": first.GossipAddress()}, behind)
	testkit.UntilOK(t, "the clocks are compared", func() error {
		if got := checkClock(first.node.Load()); got.Result != api.CheckFailed {
			return fmt.Errorf("the result is %+v, want a failure", got)
		}
		return nil
	})
}
