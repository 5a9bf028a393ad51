package container

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/datadir"
)

// maxDescriptors limits the search in each process. A broker locks its directory before it opens any partition.
const maxDescriptors = 1024

// Brokers are the brokers that run in this container, whichever flags they have. Those of other users are invisible.
type Brokers struct {
	// Dirs are their data directories.
	Dirs []string
	// Processes are the IDs of their processes.
	Processes []int

	open []string // the targets of their processes' descriptors
}

// FindBrokers looks for processes that have the lock file of a data directory open.
func FindBrokers() (b Brokers) {
	processes, _ := filepath.Glob("/proc/[0-9]*/fd")
	for _, process := range processes {
		var dirs, open []string
		for _, descriptor := range firstNames(process) {
			link := filepath.Join(process, descriptor)
			file, _ := os.Readlink(link)
			open = append(open, file)
			if filepath.Base(file) == datadir.LockFile && sameFile(link, file) {
				dirs = append(dirs, filepath.Dir(file))
			}
		}
		if len(dirs) > 0 {
			b.Dirs, b.open = append(b.Dirs, dirs...), append(b.open, open...)
			id, _ := strconv.Atoi(filepath.Base(filepath.Dir(process))) // /proc has only numbers there
			b.Processes = append(b.Processes, id)
		}
	}
	return b
}

// RunningBrokers returns the data directories of FindBrokers, or the image's volume if there are none.
func RunningBrokers() []string {
	if dirs := FindBrokers().Dirs; len(dirs) > 0 {
		return dirs
	}
	return []string{volume}
}

// OwnPort reports whether these brokers, and no other process, listen on a TCP port.
func (b Brokers) OwnPort(port int) (own bool) {
	const address, state, inode, listening = 1, 3, 9, "0A"
	suffix := fmt.Sprintf(":%04X", port)
	for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(file)
		for line := range strings.Lines(string(table)) {
			if f := strings.Fields(line); len(f) > inode && f[state] == listening && strings.HasSuffix(f[address], suffix) {
				if own = slices.Contains(b.open, "socket:["+f[inode]+"]"); !own {
					return false
				}
			}
		}
	}
	return own
}

func firstNames(dir string) []string {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	names, _ := f.Readdirnames(maxDescriptors)
	return names
}

// sameFile tells this container's files from those of other containers, whose processes are visible with --pid=host.
func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}
