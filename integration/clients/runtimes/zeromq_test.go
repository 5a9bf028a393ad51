package runtimes

import (
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A zeroMQPattern is a program of examples/zeromq, with what it needs between its senders and its receivers.
type zeroMQPattern struct {
	name                  string
	destinationFlag       string // for `balsa zeromq`
	proxyFront, proxyBack string // the socket types of the equivalent zmq.proxy
}

var (
	requestReply     = zeroMQPattern{"request_reply", "--queue", "ROUTER", "DEALER"}
	publishSubscribe = zeroMQPattern{"publish_subscribe", "--stream", "XSUB", "XPUB"}
	pushPull         = zeroMQPattern{"push_pull", "--queue", "PULL", "PUSH"}
	routerDealer     = zeroMQPattern{"router_dealer", "--queue", "ROUTER", "DEALER"}
)

// TestZeroMQ runs every pattern with every library. Only the addresses differ between zmq.proxy and Balsa.
func TestZeroMQ(t *testing.T) {
	t.Parallel()
	plain, secure := newZeroMQCluster(t, false), newZeroMQCluster(t, true)
	plain.start(t)
	patterns := []zeroMQPattern{requestReply, publishSubscribe, pushPull, routerDealer}
	for _, client := range zeroMQClients {
		t.Run(client.name, func(t *testing.T) {
			command := client.install(t)
			for _, p := range patterns {
				t.Run(p.name+"/proxy", func(t *testing.T) {
					front, back := p.startProxy(t)
					p.run(t, command, front, back)
				})
				t.Run(p.name+"/balsa", func(t *testing.T) {
					front, back := p.bind(t, plain, client.name+"-"+p.name)
					p.run(t, command, front, back)
				})
			}
			t.Run("login", func(t *testing.T) {
				secure.startOnce(t)
				front, back := requestReply.bind(t, secure, client.name)
				requestReply.run(t, command, front, back, "TEST_USER="+user, "TEST_PASSWORD="+password)
			})
			for _, p := range patterns {
				t.Run(p.name+"/curve", func(t *testing.T) {
					secure.startOnce(t)
					front, back := p.bind(t, secure, client.name+"-curve-"+p.name)
					p.run(t, command, front, back, curveKeys(t, secure)...)
				})
			}
		})
	}
	for source, p := range map[string]zeroMQPattern{"PUB": publishSubscribe, "PUSH": pushPull} {
		t.Run("connect/"+source, func(t *testing.T) { testZeroMQConnect(t, plain, source, p) })
	}
}

// curveKeys gives the user a new key, and returns the environment variables with which a program uses it.
func curveKeys(t *testing.T, c *cluster) (env []string) {
	for line := range strings.Lines(c.pipe(t, "", "zeromq", "key", "generate", user)) {
		env = append(env, strings.ReplaceAll(strings.TrimSpace(line), "'", ""))
	}
	return env
}

// testZeroMQConnect makes the cluster connect to a socket of the given type that binds.
func testZeroMQConnect(t *testing.T, c *cluster, socketType string, p zeroMQPattern) {
	python, destination, source := installPyzmq(t), "from-"+socketType, tcpAddress(consecutivePorts(t, 1))
	c.balsa(t, "zeromq", "connect", source, "--pull", p.destinationFlag, destination)
	_, back := p.bind(t, c, destination)
	run(t, nil, append(python, "zeromq/source.py", socketType, source, back)...)
	c.balsa(t, "zeromq", "remove", source)
}

// startOnce starts the brokers for the first subtest that needs them.
func (c *cluster) startOnce(t *testing.T) {
	if !c.Nodes[0].Running() {
		c.start(t)
	}
}

// newZeroMQCluster prepares brokers that serve each endpoint on consecutive ports.
func newZeroMQCluster(t *testing.T, secure bool) *cluster {
	c := newCluster(t, secure)
	for i, n := range c.Nodes {
		n.Set = []string{
			"balsa.zeromq.listen=127.0.0.1:1024-65000",
			"balsa.zeromq.port.offset=" + strconv.Itoa(i),
			"balsa.zeromq.connect.hosts=127.0.0.1",
		}
	}
	return c
}

// bind opens a port for a destination, and returns its addresses on two different brokers.
func (p zeroMQPattern) bind(t *testing.T, c *cluster, destination string) (front, back string) {
	port := consecutivePorts(t, len(c.Nodes))
	c.balsa(t, "zeromq", "bind", strconv.Itoa(port), "--pull", p.destinationFlag, destination)
	return tcpAddress(port), tcpAddress(port + 1)
}

// startProxy runs zmq.proxy until the test ends. It does not wait for the ports, because ZeroMQ sockets reconnect.
func (p zeroMQPattern) startProxy(t *testing.T) (front, back string) {
	port := consecutivePorts(t, 2)
	front, back = tcpAddress(port), tcpAddress(port+1)
	args := append(installPyzmq(t), "zeromq/proxy.py", p.proxyFront, front, p.proxyBack, back)
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Stderr = t.Output()
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return front, back
}

func (p zeroMQPattern) run(t *testing.T, command []string, front, back string, env ...string) {
	out := run(t, env, slices.Concat(command, []string{p.name, front, back})...)
	if !slices.Contains(strings.Split(out, "\n"), "ok") {
		t.Errorf("the program ended before it had checked its results:\n%s", out)
	}
}

// consecutivePorts returns the first of n consecutive free ports.
func consecutivePorts(t *testing.T, n int) int {
	for {
		ports, err := harness.FreePorts(n)
		testkit.Must(t, err)
		if ports[n-1] == ports[0]+n-1 {
			return ports[0]
		}
	}
}

func tcpAddress(port int) string { return fmt.Sprint("tcp://127.0.0.1:", port) }
