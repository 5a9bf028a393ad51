package server

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// chargedMemory returns what the process's control group is charged for and the kernel cannot reclaim, or 0 if that is
// not known. The page cache is therefore not included. Version 1 does not charge sockets.
func chargedMemory(root fs.FS) int64 {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // missing on other systems than Linux
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}

		switch fields[1] {
		case "memory":
			stat := readStat(root, "sys/fs/cgroup/memory", fields[2])
			return stat["total_rss"] + stat["total_shmem"]
		case "": // version 2, which is listed last
			stat := readStat(root, "sys/fs/cgroup", fields[2])
			return stat["anon"] + stat["shmem"] + stat["sock"] +
				stat["slab_unreclaimable"] + stat["kernel_stack"] + stat["pagetables"]
		}
	}
	return 0
}

// readStat returns the values in a control group's memory.stat.
func readStat(root fs.FS, mount, group string) map[string]int64 {
	text, err := fs.ReadFile(root, path.Join(mount, group, "memory.stat"))
	if err != nil { // A container without a cgroup namespace has its own group mounted.
		text, _ = fs.ReadFile(root, path.Join(mount, "memory.stat"))
	}

	stat := map[string]int64{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		stat[name], _ = strconv.ParseInt(value, 10, 64)
	}
	return stat
}
