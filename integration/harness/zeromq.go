package harness

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// AllowZeroMQ lets the brokers open ZeroMQ ports and connect to peers on loopback, from their next Start on.
func (c *Cluster) AllowZeroMQ() {
	for _, n := range c.Nodes {
		n.Set = append(n.Set, "balsa.zeromq.listen=127.0.0.1:1024-65000", "balsa.zeromq.connect.hosts=127.0.0.1",
			fmt.Sprint("balsa.zeromq.port.offset=", n.ID-1))
	}
}

// ZeroMQAddr returns the broker's address for a port from BindZeroMQ.
func (n *Node) ZeroMQAddr(port int) string { return fmt.Sprint("tcp://127.0.0.1:", port+n.ID-1) }

// BindZeroMQ runs `balsa zeromq bind` with --pull and the given flags, and returns the port that it chose.
func (c *Cluster) BindZeroMQ(ctx context.Context, flags ...string) (int, error) {
	port, err := consecutivePorts(len(c.Nodes))
	if err != nil {
		return 0, err
	}
	args := []string{"zeromq", "bind", strconv.Itoa(port), "--brokers", strings.Join(c.Bootstrap(), ",")}

	// A baseline without the flag accepts PULL sockets anyway.
	help, _ := exec.CommandContext(ctx, c.o.Binary, "zeromq", "bind", "--help").Output()
	if strings.Contains(string(help), "--pull") {
		args = append(args, "--pull")
	}
	if out, err := exec.CommandContext(ctx, c.o.Binary, append(args, flags...)...).CombinedOutput(); err != nil {
		return 0, fmt.Errorf("balsa zeromq bind: %w: %s", err, out)
	}
	return port, nil
}

// ZeroMQServerKey runs `balsa zeromq key server`.
func (c *Cluster) ZeroMQServerKey(ctx context.Context) (string, error) {
	args := []string{"zeromq", "key", "server", "--brokers", strings.Join(c.Bootstrap(), ",")}
	out, err := exec.CommandContext(ctx, c.o.Binary, args...).Output()
	if err != nil {
		return "", fmt.Errorf("balsa zeromq key server: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// consecutivePorts returns the first of n consecutive free ports.
func consecutivePorts(n int) (int, error) {
	for {
		ports, err := FreePorts(n)
		if err != nil {
			return 0, err
		}
		if ports[n-1] == ports[0]+n-1 {
			return ports[0], nil
		}
	}
}
