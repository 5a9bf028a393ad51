package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// Confine limits the broker's memory from its next Start on. It uses a control group if it may create one, and
// otherwise calls LimitMemory and returns false. Cluster.Close removes the control group.
func (n *Node) Confine(limitBytes int) (hasGroup bool) {
	n.controlGroup = newControlGroup(n.ID, limitBytes)
	if n.controlGroup == "" {
		n.LimitMemory(limitBytes)
		return false
	}
	n.Wrap = []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, n.controlGroup}
	return true
}

// LimitMemory sets the broker's --memory-limit from its next Start on. Nothing enforces that limit.
func (n *Node) LimitMemory(limitBytes int) {
	n.Wrap = []string{"env", fmt.Sprint("BALSA_MEMORY_LIMIT=", limitBytes)}
}

// newControlGroup creates a memory control group below that of this process. It returns "" if that is not possible.
func newControlGroup(id, limitBytes int) string {
	own, _ := os.ReadFile("/proc/self/cgroup")
	for _, version := range []struct{ line, root, file string }{
		{`(?m)^\d+:memory:(.*)$`, "/sys/fs/cgroup/memory", "memory.limit_in_bytes"},
		{`(?m)^0::(.*)$`, "/sys/fs/cgroup", "memory.max"},
	} {
		match := regexp.MustCompile(version.line).FindSubmatch(own)
		if match == nil {
			continue
		}
		dir := filepath.Join(version.root, string(match[1]), fmt.Sprintf("balsa-test-%d-%d", os.Getpid(), id))
		if os.Mkdir(dir, 0o755) != nil {
			continue
		}

		// The file is missing if the parent does not delegate the memory controller.
		file := filepath.Join(dir, version.file)
		if _, err := os.Stat(file); err == nil && os.WriteFile(file, []byte(strconv.Itoa(limitBytes)), 0o644) == nil {
			return dir
		}
		_ = os.Remove(dir)
	}
	return ""
}

// PeakResidentBytes returns the most memory that the broker's process has ever had resident. It needs Linux, and fails
// if the process has ended.
func (n *Node) PeakResidentBytes() (int, error) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	match := regexp.MustCompile(`VmHWM:\s*(\d+) kB`).FindSubmatch(status)
	if !n.Running() || match == nil {
		return 0, fmt.Errorf("broker %d has ended", n.ID)
	}
	peakKiB, err := strconv.Atoi(string(match[1]))
	return peakKiB << 10, err
}
