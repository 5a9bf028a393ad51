package stored

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// The queue tasks has a port and an endpoint to which a broker connects, and holds one message of several frames.
const (
	tasks     = "tasks"
	tasksPort = 5557
	tasksPeer = "tcp://127.0.0.1:5570"
)

var taskFrames = []string{"photo 7", "resize", "640x480"}

// fillZeroMQ writes what verifyZeroMQ expects. The cluster must allow ZeroMQ.
func fillZeroMQ(t *testing.T, c *harness.Cluster) {
	help, err := exec.CommandContext(t.Context(), c.Binary(), "zeromq", "bind", "--help").Output()
	testkit.Must(t, err)

	for _, args := range [][]string{
		{"zeromq", "bind", fmt.Sprint(tasksPort), "--confirm"},
		{"zeromq", "connect", tasksPeer, "--as", user},
	} {
		args = append(args, "--queue", tasks, "--brokers", c.Nodes[0].KafkaAddr)
		if strings.Contains(string(help), "--pull") { // older versions always allow PULL sockets
			args = append(args, "--pull")
		}
		if out, err := exec.CommandContext(t.Context(), c.Binary(), args...).CombinedOutput(); err != nil {
			t.Fatalf("balsa %q: %v\n%s", args, err, out)
		}
	}
	sendConfirmed(t, fmt.Sprint("127.0.0.1:", tasksPort), taskFrames...)
}

func sendConfirmed(t *testing.T, address string, frames ...string) {
	peer, err := zmtptest.Dial(t, address, zmtptest.Options{Type: "REQ"})
	testkit.Must(t, err)
	peer.Send(append([]string{""}, frames...)...)
	peer.Expect("", "stored")
}

// allowTasksPort adds the settings with which a broker serves the stored port at a free address, and returns that
// address. The broker may not connect to the stored peer.
func allowTasksPort(t *testing.T, settings map[string]string) string {
	address := netip.MustParseAddrPort(loopback.Fixed(t))
	settings[config.ZeroMQListen] = netip.AddrPortFrom(address.Addr(), tasksPort).String()
	settings[config.ZeroMQOffset] = fmt.Sprint(address.Port() - tasksPort)
	return address.String()
}

// verifyZeroMQ checks the stored endpoints, and uses the port, which the broker serves at address.
func verifyZeroMQ(t *testing.T, b *servertest.Broker, address string) {
	cl, err := newClient([]string{b.Address})
	testkit.Must(t, err)
	defer cl.Close()
	described, err := kadm.NewClient(cl).DescribeTopicConfigs(t.Context(), tasks)
	testkit.Must(t, err)

	var got []string
	for _, c := range described[0].Configs {
		if c.Key == config.ZeroMQEndpoints {
			got = config.SplitList(c.MaybeValue())
		}
	}
	want := []string{fmt.Sprint(tasksPort, "?confirm=true"), tasksPeer + "?user=" + user}
	if !slices.Equal(got, want) {
		t.Errorf("queue %s has the endpoints %q, want %q", tasks, got, want)
	}

	// The port still confirms, and the stored message precedes a new one.
	testkit.UntilOK(t, "the stored port is open", func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	sendConfirmed(t, address, "new")
	worker, err := zmtptest.Dial(t, address, zmtptest.Options{Type: "PULL", Version30: true})
	testkit.Must(t, err)
	worker.Expect(taskFrames...)
	worker.Expect("new")
}
