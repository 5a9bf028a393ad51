package server

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/balsa-broker/balsa/internal/memory"
)

// availableMemory returns the memory of the machine or of the process's control group, whichever is less. It returns
// memory.Unlimited if neither is known.
func availableMemory() int64 {
	available := throttlingLimit(os.DirFS("/"))
	for _, source := range []memlimit.Provider{memlimit.FromSystem, memlimit.FromCgroup} {
		if limit, err := source(); err == nil && limit > 0 {
			available = min(available, limit)
		}
	}
	return int64(available)
}

// isConfined reports whether the available memory is the limit of a control group. Without such a limit, the other
// members of the group, such as a user's whole session, do not concern the broker.
func isConfined(available int64) bool {
	machine, err := memlimit.FromSystem()
	return err == nil && uint64(available) < machine
}

// throttlingLimit returns the lowest memory.high of the process's control group and its ancestors. Above that limit,
// the kernel nearly stops the process. Package memlimit reads only memory.max.
func throttlingLimit(root fs.FS) uint64 {
	lowest := uint64(memory.Unlimited)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // missing on other systems than Linux
	for line := range strings.Lines(string(groups)) {
		group, more := strings.CutPrefix(strings.TrimSpace(line), "0::")
		for ; more; group = path.Dir(group) {
			text, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", group, "memory.high"))
			if limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
				lowest = min(lowest, limit)
			}
			more = group != path.Dir(group)
		}
	}
	return lowest
}
