//go:build unix

package harness

import (
	"os/exec"
	"syscall"
)

// ownGroup puts a broker into its own process group, so that Ctrl-C reaches only the test, which then stops its
// brokers.
func ownGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// Pause freezes the process, and returns when it has stopped.
func (n *Node) Pause() error {
	if err := n.signal(syscall.SIGSTOP); err != nil || n.c.o.Containers != nil {
		return err
	}
	return AwaitStop(n.Pid())
}

// Resume continues a frozen process.
func (n *Node) Resume() error { return n.signal(syscall.SIGCONT) }
