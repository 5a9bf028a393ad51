package container

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/prometheus/procfs"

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
	processes, _ := procfs.AllProcs() // Without /proc, no broker is known.
	for _, p := range processes {
		// Proc.FileDescriptorTargets would read every descriptor, and a broker may have 100,000.
		var dirs, open []string
		descriptors := fmt.Sprintf("/proc/%d/fd", p.PID)
		for _, descriptor := range firstNames(descriptors) {
			link := filepath.Join(descriptors, descriptor)
			file, _ := os.Readlink(link)
			open = append(open, file)
			if filepath.Base(file) == datadir.LockFile && sameFile(link, file) {
				dirs = append(dirs, filepath.Dir(file))
			}
		}

		if len(dirs) > 0 {
			b.Dirs = append(b.Dirs, dirs...)
			b.open = append(b.open, open...)
			b.Processes = append(b.Processes, p.PID)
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
	const listening = 0x0a
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return false
	}

	// A table is missing if its protocol is disabled.
	v4, _ := proc.NetTCP()  //nolint:staticcheck // netlink would need another library for one lookup
	v6, _ := proc.NetTCP6() //nolint:staticcheck // netlink would need another library for one lookup
	for _, socket := range slices.Concat(v4, v6) {
		if socket.St != listening || int(socket.LocalPort) != port {
			continue
		}
		if !slices.Contains(b.open, fmt.Sprintf("socket:[%d]", socket.Inode)) {
			return false
		}
		own = true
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
