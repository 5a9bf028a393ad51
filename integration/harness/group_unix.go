//go:build unix

package harness

import (
	"os/exec"
	"syscall"
)

// ownGroup puts a broker into its own process group, so that Ctrl-C reaches only the test, which then stops its
// brokers.
func ownGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// Pause freezes the process with SIGSTOP, and Resume continues it.
func (n *Node) Pause() error  { return n.signal(syscall.SIGSTOP) }
func (n *Node) Resume() error { return n.signal(syscall.SIGCONT) }
