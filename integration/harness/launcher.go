package harness

import "os/exec"

// A Launcher starts a broker's process under special conditions, such as those of package emulate, by calling start.
// Broker IDs count from 1. The cluster addresses are the listeners to which only the other brokers connect.
type Launcher func(id int, clusterAddrs []string, start func() error) error

// Start starts a broker's command. A nil Launcher starts it directly.
func (l Launcher) Start(cmd *exec.Cmd, id int, clusterAddrs ...string) error {
	if l == nil {
		return cmd.Start()
	}
	return l(id, clusterAddrs, cmd.Start)
}
