//go:build integration

package overload

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// confine limits a broker's memory with a control group if the test may create one, and otherwise with --memory-limit.
func confine(t *testing.T, n *harness.Node, limit int) {
	if group := newControlGroup(t, n.ID, limit); group != "" {
		n.Wrap = []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group}
		return
	}
	t.Logf("broker %d has no control group, and runs with --memory-limit", n.ID)
	n.Wrap = []string{"env", fmt.Sprint("BALSA_MEMORY_LIMIT=", limit)}
}

// newControlGroup creates a memory control group below that of the test. It returns "" if that is not possible.
func newControlGroup(t *testing.T, id, limit int) string {
	own, _ := os.ReadFile("/proc/self/cgroup")
	for _, version := range []struct{ line, root, file string }{
		{`(?m)^\d+:memory:(.*)$`, "/sys/fs/cgroup/memory", "memory.limit_in_bytes"},
		{`(?m)^0::(.*)$`, "/sys/fs/cgroup", "memory.max"},
	} {
		match := regexp.MustCompile(version.line).FindSubmatch(own)
		if match == nil || !*useGroups {
			continue
		}
		dir := filepath.Join(version.root, string(match[1]), fmt.Sprintf("balsa-test-%d-%d", os.Getpid(), id))
		if os.Mkdir(dir, 0o755) != nil {
			continue
		}
		t.Cleanup(func() { _ = os.Remove(dir) })
		file := filepath.Join(dir, version.file)
		if _, err := os.Stat(file); err == nil && os.WriteFile(file, []byte(strconv.Itoa(limit)), 0o644) == nil {
			return dir
		}
	}
	return ""
}

// checkPeak fails the test if the broker has ended, or if its resident memory has ever exceeded the limit.
func checkPeak(t *testing.T, n *harness.Node, limit int) {
	t.Helper()
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	match := regexp.MustCompile(`VmHWM:\s*(\d+) kB`).FindSubmatch(status)
	if !n.Running() || match == nil {
		t.Fatalf("broker %d has ended", n.ID)
	}
	peakKiB, err := strconv.Atoi(string(match[1]))
	testkit.Must(t, err)
	t.Logf("broker %d: at most %d MiB were resident", n.ID, peakKiB>>10)
	if peakKiB<<10 > limit {
		t.Errorf("broker %d has exceeded its limit of %d MiB", n.ID, limit>>20)
	}
}
