package container

import (
	"os"
	"path/filepath"

	"github.com/balsa-broker/balsa/cluster/datadir"
)

// maxDescriptors limits the search in each process. A broker locks its directory before it opens any partition.
const maxDescriptors = 1024

// RunningBrokers returns the data directories of the brokers that run in this container, whichever flags they have.
// If it sees none, for example because they belong to another user, it returns the image's volume.
func RunningBrokers() (dirs []string) {
	processes, _ := filepath.Glob("/proc/[0-9]*/fd")
	for _, process := range processes {
		for _, descriptor := range firstNames(process) {
			link := filepath.Join(process, descriptor)
			if file, _ := os.Readlink(link); filepath.Base(file) == datadir.LockFile && sameFile(link, file) {
				dirs = append(dirs, filepath.Dir(file))
			}
		}
	}
	if len(dirs) == 0 {
		return []string{volume}
	}
	return dirs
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
