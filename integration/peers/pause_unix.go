//go:build unix

package peers

import "syscall"

// Pause freezes the process with SIGSTOP.
func (p *Process) Pause() error { return p.cmd.Process.Signal(syscall.SIGSTOP) }

// Resume continues a frozen process.
func (p *Process) Resume() error { return p.cmd.Process.Signal(syscall.SIGCONT) }
