// Package peers installs and starts the brokers that Balsa is compared with. A cluster runs on loopback, and has
// three nodes by default.
//
// A peer is installed on first use, into $BALSA_PEERS_DIR or else into balsa-peers in the user's cache directory. Later
// starts need no network.
package peers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit/install"
)

const nodes = 3

// ErrUnavailable means that a peer cannot run on this machine, because a tool is missing or a registry is unreachable.
// Callers skip their work and print the error.
var ErrUnavailable = install.ErrUnavailable

// Cluster is a running cluster of a peer.
type Cluster struct {
	Version string // the product and its runtime, with their versions
	Nodes   []*Node
	// NameServer is the address of RocketMQ's name server. It is empty for the other peers.
	NameServer string
	// Proxy is the address of RocketMQ's gRPC proxy, if it has one.
	Proxy string

	launcher  harness.Launcher
	processes []*Process // the nodes and their helpers
}

// Node is one broker of a Cluster.
type Node struct {
	*Process
	Addr     string // host and port for clients
	HTTPAddr string // host and port of the management API, if it is enabled
}

// Addrs returns the client addresses of all nodes.
func (c *Cluster) Addrs() []string {
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Addr)
	}
	return addrs
}

// Close kills all processes of the cluster. It leaves their files in place.
func (c *Cluster) Close() {
	for _, p := range c.processes {
		_ = p.Kill()
	}
}

// Process is a child process that writes its output to a file.
type Process struct {
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

// start starts cmd as a process that Close kills.
func (c *Cluster) start(cmd *exec.Cmd, log string) (*Process, error) {
	return c.startWith(cmd, log, cmd.Start)
}

// startNode is like start, but uses the cluster's launcher. The first node has the ID 1.
func (c *Cluster) startNode(cmd *exec.Cmd, log string, id int, clusterAddrs ...string) (*Process, error) {
	return c.startWith(cmd, log, func() error { return c.launcher.Start(cmd, id, clusterAddrs...) })
}

func (c *Cluster) startWith(cmd *exec.Cmd, log string, start func() error) (*Process, error) {
	f, err := os.Create(log)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	cmd.Stdout, cmd.Stderr = f, f
	if err := start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, log: log, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait()
		close(p.exited)
	}()
	c.processes = append(c.processes, p)
	return p, nil
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Kill sends SIGKILL and waits until the process has exited.
func (p *Process) Kill() error {
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	<-p.exited
	return nil
}

// waitListening waits until addr accepts connections. If the process exits or ctx ends first, the error includes the
// end of the process's log.
func (p *Process) waitListening(ctx context.Context, addr string) error {
	var exited error
	err := harness.Until(ctx, 100*time.Millisecond, "wait for "+addr, func() error {
		select {
		case <-p.exited:
			exited = fmt.Errorf("%s: %s", p.cmd.Path, p.cmd.ProcessState)
			return nil
		default:
		}
		conn, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err = errors.Join(err, exited); err != nil {
		log, _ := os.ReadFile(p.log)
		return fmt.Errorf("%w\n%s", err, tail(log))
	}
	return nil
}

// output runs cmd and returns what it printed. An error includes the end of that output.
func output(cmd *exec.Cmd) ([]byte, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", cmd.Path, err, tail(out))
	}
	return out, err
}

func tail(log []byte) []byte { return log[max(0, len(log)-2000):] }

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }
