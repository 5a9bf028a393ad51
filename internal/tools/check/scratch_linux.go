package main

import (
	"os"
	"syscall"
)

// memoryScratch creates a directory in memory for the temporary files of tests. It returns "" if the user has chosen a
// directory, or if the machine has no suitable file system, as in a container with default settings.
func memoryScratch() string {
	const parent, neededBytes = "/dev/shm", 7 << 30
	var fs syscall.Statfs_t
	if os.Getenv("TMPDIR") != "" || syscall.Statfs(parent, &fs) != nil ||
		fs.Bavail*uint64(fs.Bsize) < neededBytes || fs.Flags&syscall.MS_NOEXEC != 0 {
		return ""
	}
	dir, _ := os.MkdirTemp(parent, "balsa")
	return dir
}
