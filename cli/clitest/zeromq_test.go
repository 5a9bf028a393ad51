package clitest

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
)

// withZeroMQ starts a broker that may open one ZeroMQ port.
func withZeroMQ(t *testing.T) (c commands, address, port string) {
	address = loopback.Fixed(t)
	_, port, _ = net.SplitHostPort(address)
	return commands{t, testBroker(t, map[string]string{
		config.ZeroMQListen: address, "balsa.mirror.dir": "",
		"balsa.remote.url": "file://" + filepath.ToSlash(t.TempDir()), "balsa.backup.interval.ms": "-1",
	})}, address, port
}

func (c commands) hasEndpoints(n int) {
	c.t.Helper()
	if all := decode[[]api.Endpoint](c, "zeromq status", 0); len(all) != n {
		c.t.Errorf("want %d endpoints: %+v", n, all)
	}
}

func TestZeroMQCommands(t *testing.T) {
	t.Parallel()
	c, address, port := withZeroMQ(t)
	bind := "zeromq bind " + port
	c.must("topic create events")
	c.must(bind+" --queue tasks", port+" tasks false - 1 "+address+" listening 0 0 0")
	c.must("zeromq bind tcp://*:"+port+" --queue tasks --confirm --as User:shop", "tasks true shop")
	for line, says := range map[string]string{
		bind:                           "either --queue or --stream",
		bind + " --queue a --stream b": "either --queue or --stream",
		bind + " --queue events":       "is a stream",
		bind + " --stream tasks":       "is a queue",
		"zeromq bind 65536 --queue a":  "from 1 to 65535",
		"zeromq connect 1 --queue a":   "tcp://HOST:PORT",
	} {
		c.fails(line, base.ExitUsage, says)
	}
	c.fails(bind+" --stream events", base.ExitFailed, "belongs to topic tasks")
	c.fails(bind+" --stream new", base.ExitFailed, "belongs to topic tasks")
	c.fails("topic describe new", base.ExitNotFound, "new")
	c.hasEndpoints(1)

	peer, err := zmtptest.Dial(t, address, zmtptest.Options{Type: "REQ"})
	testkit.Must(t, err)
	peer.Send("", "task")
	peer.Expect("", "stored")
	c.must("connection list", "REQ tasks", "shop")
	other, err := zmtptest.Dial(t, address, zmtptest.Options{Type: "PUSH"})
	testkit.Must(t, err)
	other.Ping()
	c.must("connection close --yes " + other.LocalAddr().String())
	other.AwaitEnd()
	c.must("zeromq remove "+port+" --yes", port+": removed")
	if !loopback.Free(address) {
		t.Error("the port is still open")
	}
	peer.AwaitEnd()
	c.fails("zeromq remove "+port, base.ExitNotFound, "no endpoint")
	c.must("consume tasks", "task")
}

func TestStatusShowsATakenZeroMQPortAndARefusedPeer(t *testing.T) {
	t.Parallel()
	c, address, port := withZeroMQ(t)
	taken, err := net.Listen("tcp", address)
	testkit.Must(t, err)
	defer taken.Close()
	c.must("queue declare tasks")
	c.fails("zeromq bind "+port+" --queue tasks", base.ExitFailed, "opens when the problem is solved")
	c.must("zeromq status", "failed", "is down: listen tcp "+address)
	c.must("cluster status", "is down: listen tcp "+address, "zeromq status")

	taken.Close()
	var conn net.Conn
	testkit.UntilOK(t, "the port opens without a command", func() error {
		conn, err = net.Dial("tcp", address)
		return err
	})
	if _, err := zmtptest.Handshake(t, conn, zmtptest.Options{Type: "SUB"}); err == nil {
		t.Fatal("a SUB socket can connect to a queue")
	}
	for _, status := range []string{"zeromq status", "cluster status"} {
		c.awaits(status, "has refused 1 connection")
		if out := c.must(status, conn.LocalAddr().String(), "needs a stream"); strings.Contains(out, "is down") {
			t.Errorf("%s still reports the port:\n%s", status, out)
		}
	}
}

func TestClientsCannotWidenTheZeroMQSettings(t *testing.T) {
	t.Parallel()
	c, address, _ := withZeroMQ(t)
	for _, setting := range []string{"listen=" + address, "port.offset=1", "connect.hosts=localhost"} {
		for _, scope := range []string{"", " --broker 1"} {
			c.fails("config set balsa.zeromq."+setting+scope, base.ExitFailed, "dynamically")
		}
	}
}

func TestMirrorNeitherCopiesNorRemovesZeroMQEndpoints(t *testing.T) {
	t.Parallel()
	source, _, sourcePort := withZeroMQ(t)
	c, address, port := withZeroMQ(t)
	source.must("zeromq bind " + sourcePort + " --stream events")
	c.must("mirror create old --wait --from " + source.addr + quickRounds)
	c.hasEndpoints(0)

	c.must("zeromq bind " + port + " --stream events")
	source.must("config set max.message.bytes=123456 --topic events")
	c.awaits("config describe --topic events -o json", "123456")
	c.hasEndpoints(1)
	if _, err := zmtptest.Dial(t, address, zmtptest.Options{Type: "PUSH"}); err == nil {
		t.Error("a sender can connect to a read-only copy")
	}
	subscriber, err := zmtptest.Dial(t, address, zmtptest.Options{Type: "SUB"})
	testkit.Must(t, err)
	subscriber.Send("\x01")
	subscriber.Ping()
	source.produce("events", 0, 1)
	subscriber.Expect("v0")
}

func TestRestoreCopiesNoZeroMQEndpoint(t *testing.T) {
	t.Parallel()
	c, _, port := withZeroMQ(t)
	c.awaitStore()
	c.must("zeromq bind " + port + " --stream events")
	c.must("backup create --wait")
	c.must("topic delete events --yes")
	c.must("backup restore --topic events --wait", "restored topic events", "ZeroMQ endpoints are not restored")
	c.hasEndpoints(0)
}
