//go:build unix

package peers

import (
	"syscall"

	"github.com/balsa-broker/balsa/integration/harness"
)

// Pause freezes the process, and returns when it has stopped.
func (p *Process) Pause() error {
	if err := p.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	return harness.AwaitStop(p.cmd.Process.Pid)
}

// Resume continues a frozen process.
func (p *Process) Resume() error { return p.cmd.Process.Signal(syscall.SIGCONT) }
