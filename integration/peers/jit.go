package peers

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// KeepCompilerThreads is the option of java that CompilerSeconds needs. Without it, an idle compiler thread ends, and
// its CPU time is no longer counted.
const KeepCompilerThreads = "-XX:-UseDynamicNumberOfCompilerThreads"

// CompilerSeconds returns the CPU time and the number of a JVM's JIT compiler threads. It needs Linux.
func CompilerSeconds(pid int) (seconds float64, threads int) {
	return compilerSeconds(fmt.Sprintf("/proc/%d/task", pid))
}

func compilerSeconds(tasks string) (seconds float64, threads int) {
	entries, _ := os.ReadDir(tasks)
	for _, entry := range entries {
		stat, _ := os.ReadFile(filepath.Join(tasks, entry.Name(), "stat"))
		// The kernel truncates the names "C1 CompilerThread0" and "C2 CompilerThread0".
		_, rest, _ := strings.Cut(string(stat), " CompilerThre) ")
		if fields := strings.Fields(rest); len(fields) > 12 {
			user, _ := strconv.ParseFloat(fields[11], 64)
			system, _ := strconv.ParseFloat(fields[12], 64)
			seconds += (user + system) / 100
			threads++
		}
	}
	return seconds, threads
}
