package emulate

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A relay is a child process that holds packets or syncs until they are due. In the calling process, this work would
// wait in Go's scheduler behind the clients that generate the load, and the delays would grow with that load.
//
// A relay takes its CPU time from the brokers. It therefore works in one thread with raw system calls, because ordinary
// blocking calls keep the runtime's monitor thread busy, which costs several times as much as the work itself.
const (
	relayEnv      = "EMULATE_RELAY" // selects the role of a relay
	diskRelay     = "disk"
	distanceRelay = "distance"

	// The descriptors that a relay inherits.
	sourceFD   = 3 // the seccomp listener or the TUN device
	settingsFD = 4
)

// A relay runs the program of its parent, so it must take over before main or the tests begin.
func init() {
	role := os.Getenv(relayEnv)
	if role == "" {
		return
	}
	s, err := mapSettings(os.NewFile(settingsFD, "settings"))
	if err != nil {
		fmt.Fprintln(os.Stderr, "emulate:", err)
		os.Exit(1)
	}

	switch role {
	case diskRelay:
		relaySyncs(sourceFD, s)
	case distanceRelay:
		relayPackets(sourceFD, s)
	}
	os.Exit(0)
}

// settings are in memory that a relay shares with its parent, so that a change applies at once.
type settings struct {
	*sharedValues
	file *os.File
}

type sharedValues struct {
	delayNanos atomic.Int64
	lossBits   atomic.Uint64 // a float64
}

const settingsBytes = int(unsafe.Sizeof(sharedValues{}))

func newSettings() (settings, error) {
	fd, err := unix.MemfdCreate("emulate", unix.MFD_CLOEXEC)
	if err != nil {
		return settings{}, fmt.Errorf("create the settings: %w", err)
	}
	file := os.NewFile(uintptr(fd), "settings")
	if err := file.Truncate(int64(settingsBytes)); err != nil {
		return settings{}, errors.Join(err, file.Close())
	}
	return mapSettings(file)
}

// mapSettings maps one page, which stays until the process ends.
func mapSettings(file *os.File) (settings, error) {
	page, err := unix.Mmap(int(file.Fd()), 0, settingsBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return settings{}, errors.Join(fmt.Errorf("map the settings: %w", err), file.Close())
	}
	return settings{(*sharedValues)(unsafe.Pointer(&page[0])), file}, nil
}

// startRelay hands the source over to a new relay, and closes it in this process. The caller must wait for the command.
func startRelay(role string, source *os.File, s settings) (*exec.Cmd, error) {
	defer source.Close()
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), relayEnv+"="+role)
	cmd.ExtraFiles = []*os.File{source, s.file}
	cmd.Stderr = os.Stderr
	// Ctrl-C must not end the relay before the brokers that depend on it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	// All threads of the relay inherit the priority and the timer slack of the thread that starts it.
	started := make(chan error)
	go func() {
		usePreciseThread()
		started <- cmd.Start()
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start the %s relay: %w", role, err)
	}
	return cmd, nil
}
