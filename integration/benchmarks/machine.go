//go:build benchmarks

package main

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
)

// openResults loads the stored results that this run adds to, and fills in the description of the commit and the
// machine.
func openResults(o options) (*report.Results, error) {
	results, err := report.Load(o.out)
	if err != nil || o.only == "targets" { // That section measures nothing, so it accepts the figures of any commit.
		return results, err
	}
	if dir := cmp.Or(o.dir, os.TempDir()); inMemory(dir) && !o.short {
		return nil, fmt.Errorf("%s is a tmpfs, where a sync costs nothing: name a directory on a disk with -dir", dir)
	}
	// Ignore changes to documentation, because an earlier run may have rewritten its result pages.
	git := func(args ...string) string {
		out, _ := exec.Command("git", append(args, "--", ":/", ":/!*.md", ":/!docs")...).Output()
		return strings.TrimSpace(string(out))
	}
	setup := report.Setup{Commit: cmp.Or(git("log", "-1", "--format=%h"), "unknown"), Short: o.short}
	if o.profile != loopbackProfile {
		setup.Profile = o.profile
	}
	if git("status", "--porcelain") != "" {
		setup.Commit += " with uncommitted changes"
	}
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	version, _, _ := strings.Cut(strings.TrimSpace(string(kernel)), "-")
	setup.Machine = fmt.Sprintf("%d cores (%s), %.0f GiB of memory, Linux %s", runtime.NumCPU(),
		cmp.Or(procField("cpuinfo", "model name"), runtime.GOARCH), procNumber("meminfo", "MemTotal")/(1<<20), version)
	err = results.Begin(setup, o.only == "")
	if err != nil || results.Hardware != "" {
		return results, err
	}

	results.Date, results.Cores = time.Now().UTC().Format(time.DateOnly), runtime.NumCPU()
	results.Software = "Go " + strings.TrimPrefix(runtime.Version(), "go")
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, module := range build.Deps {
			if name := path.Base(module.Path); name == "franz-go" || name == "amqp091-go" {
				results.Software += "; " + name + " " + strings.TrimPrefix(module.Version, "v")
			}
		}
	}
	fileBytes := 512 << 20
	if o.short {
		fileBytes = 16 << 20
	}
	for range report.Runs { // The best run is the closest to the disk's limit.
		write, read, err := directRates(o.dir, fileBytes)
		if err != nil {
			return nil, err
		}
		results.DiskWriteRate, results.DiskReadRate = max(results.DiskWriteRate, write), max(results.DiskReadRate, read)
	}
	small, err := syncedWrite(o.dir, 4<<10, 500)
	if err != nil {
		return nil, err
	}
	loopback, err := loopbackRate()
	if err != nil {
		return nil, err
	}
	results.DirtyLimit = dirtyLimit()
	results.Hardware = fmt.Sprintf("%s for a synced write of 4 KiB; %s over loopback",
		report.Quantity(small*1e3, "ms"), report.Quantity(loopback/1e6, "MB/s"))
	progress("commit %s; %s; the disk writes %.0f and reads %.0f MB/s; %s", setup.Commit, setup.Machine,
		results.DiskWriteRate/1e6, results.DiskReadRate/1e6, results.Hardware)
	return results, nil
}

func inMemory(dir string) bool {
	const tmpfsMagic = 0x01021994
	var fs syscall.Statfs_t
	return syscall.Statfs(dir, &fs) == nil && fs.Type == tmpfsMagic
}

// syncedWrite appends count blocks to a file in dir, syncs after each, and returns the mean seconds per block.
func syncedWrite(dir string, size, count int) (float64, error) {
	f, err := os.CreateTemp(dir, "balsa-verify-")
	if err != nil {
		return 0, err
	}
	defer func() { _ = os.Remove(f.Name()) }()
	defer f.Close()
	block := make([]byte, size)
	start := time.Now()
	for range count {
		if _, err := f.Write(block); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
	}
	return time.Since(start).Seconds() / float64(count), nil
}

// loopbackRate returns the bytes per second of one TCP stream.
func loopbackRate() (float64, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer l.Close()
	const total = 1 << 30
	errs := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{conn}, make([]byte, 1<<20))
			_ = conn.Close()
		}
		errs <- err
	}()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return 0, err
	}
	block := make([]byte, 1<<20)
	start := time.Now()
	for sent := 0; sent < total; sent += len(block) {
		if _, err := conn.Write(block); err != nil {
			return 0, err
		}
	}
	_ = conn.Close()
	err = <-errs
	return total / time.Since(start).Seconds(), err
}

// procField returns the value of the first line "key: value" in a file under /proc, or "".
func procField(file, key string) string {
	text, _ := os.ReadFile("/proc/" + file)
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == key {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// procNumber returns the number at the start of a procField, or 0.
func procNumber(file, key string) float64 {
	digits, _, _ := strings.Cut(procField(file, key), " ")
	number, _ := strconv.ParseFloat(digits, 64)
	return number
}

// process is a broker of Balsa or of a peer.
type process interface {
	Pid() int
	Kill() error
}

// ioBytes returns a counter from /proc/PID/io.
func ioBytes(p process, key string) float64 { return procNumber(fmt.Sprint(p.Pid(), "/io"), key) }

// rssMiB returns the total resident memory of the processes.
func rssMiB[P process](processes ...P) (sum float64) {
	for _, p := range processes {
		sum += procNumber(fmt.Sprint(p.Pid(), "/status"), "VmRSS") / 1024
	}
	return sum
}

// cpuSeconds returns the total user and system time of the processes.
func cpuSeconds[P process](processes []P) (sum float64) {
	for _, p := range processes {
		sum += harness.CPUSeconds(p.Pid())
	}
	return sum
}
