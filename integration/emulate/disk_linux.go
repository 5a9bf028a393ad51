package emulate

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Disk adds a delay to each fsync, fdatasync, syncfs and msync of the processes that are started through it. A seccomp
// filter hands these calls to a relay, which lets them continue later. Concurrent syncs wait concurrently, as on a
// network disk. The zero value adds no delay. Its methods may be called concurrently.
type Disk struct {
	once     sync.Once // guards the initialization of settings and err
	settings settings
	err      error
}

func (d *Disk) prepare() error {
	d.once.Do(func() { d.settings, d.err = newSettings() })
	return d.err
}

// SetSyncDelay applies to the syncs that begin afterwards.
func (d *Disk) SetSyncDelay(delay time.Duration) {
	if d.prepare() == nil { // Start reports the error.
		d.settings.delayNanos.Store(int64(delay))
	}
}

// Start calls a function that starts processes. They and their descendants use this disk.
func (d *Disk) Start(start func() error) error {
	if err := d.prepare(); err != nil {
		return err
	}

	result := make(chan error)
	go func() {
		// A filter belongs to one thread and is inherited by its children. This thread ends with the goroutine.
		runtime.LockOSThread()
		listener, err := trapSyncs()
		if err != nil {
			result <- fmt.Errorf("%w: seccomp: %w", ErrUnavailable, err)
			return
		}

		// The relay is started from another thread, so it has no filter. It ends with the last user of the filter.
		relay, err := startRelay(diskRelay, os.NewFile(uintptr(listener), "seccomp"), d.settings)
		if err != nil {
			result <- err
			return
		}
		go func() { _ = relay.Wait() }()
		result <- start()
	}()
	return <-result
}

// trapSyncs installs the filter on the calling thread, and returns the descriptor that reports the calls.
func trapSyncs() (listener int, err error) {
	const (
		load   = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equals = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		decide = unix.BPF_RET | unix.BPF_K
	)
	code := []unix.SockFilter{
		{Code: load}, // the number of the call
		{Code: equals, K: unix.SYS_FSYNC, Jt: 4},
		{Code: equals, K: unix.SYS_FDATASYNC, Jt: 3},
		{Code: equals, K: unix.SYS_SYNCFS, Jt: 2},
		{Code: equals, K: unix.SYS_MSYNC, Jt: 1},
		{Code: decide, K: unix.SECCOMP_RET_ALLOW},
		{Code: decide, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return -1, err
	}

	// Without the second flag, each signal of a process's runtime would begin the delay again.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return -1, errno
	}
	return int(fd), nil
}

// trappedCall is the kernel's struct seccomp_notif.
type trappedCall struct {
	id uint64
	_  [72]byte
}

// verdict is the kernel's struct seccomp_notif_resp.
type verdict struct {
	id    uint64
	_     [12]byte
	flags uint32
}

type waitingSync struct {
	id  uint64
	due time.Time
}

// relaySyncs lets each trapped call continue when it is due. It returns when no process uses the filter any more.
func relaySyncs(listener int, s settings) {
	var line []waitingSync // in the order of arrival
	for {
		// The answer fails if the process was killed.
		for len(line) > 0 && time.Until(line[0].due) <= 0 {
			v := verdict{id: line[0].id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&v))
			line = line[1:]
		}

		var due time.Time
		if len(line) > 0 {
			due = line[0].due
		}
		events := await(listener, due)
		if events&(unix.POLLHUP|unix.POLLNVAL) != 0 {
			return
		}

		// The call is gone if its process was interrupted meanwhile.
		var call trappedCall
		if events&unix.POLLIN != 0 && ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) {
			line = append(line, waitingSync{call.id, time.Now().Add(time.Duration(s.delayNanos.Load()))})
		}
	}
}

// ioctl reports whether the request has succeeded.
func ioctl(fd int, request uintptr, argument unsafe.Pointer) bool {
	for {
		_, _, errno := unix.RawSyscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(argument))
		if errno != unix.EINTR {
			return errno == 0
		}
	}
}
