package serve

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/internal/vfs"
)

func runDevCommand(ctx context.Context, command *cli.Command, out io.Writer, args ...string) error {
	command.HideHelp = true // The library's help flag is shared, and cannot be used concurrently.
	app := &cli.App{
		Commands: []*cli.Command{command}, Writer: out, ErrWriter: out, HideHelp: true, DisableSliceFlagSeparator: true,
	}
	return app.RunContext(ctx, append([]string{"balsa", "dev"}, args...))
}

func planDev(t *testing.T, out io.Writer, args ...string) (plan *devPlan, err error) {
	command := DevCommand()
	command.Action = func(c *cli.Context) error {
		plan, err = newDevPlan(c)
		return err
	}
	err = runDevCommand(t.Context(), command, out, args...)
	return plan, err
}

// devTestFlags returns flags for up to four brokers on the test's own addresses.
func devTestFlags(t *testing.T, dir string) []string {
	flags := []string{"--data-dir", dir, "--amqp-listen=", "--rocketmq-listen=", "--http-listen="}
	for _, flag := range []string{"--kafka-listen", "--cluster-listen", "--gossip-listen"} {
		flags = append(flags, flag, loopback.Fixed(t))
		for range 7 { // Reserve the ports of the further brokers.
			loopback.Fixed(t)
		}
	}
	return slices.Clip(flags)
}

func TestDevUsesOrNamesEverySetting(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ args, want string }{
		{"--rocketmq-listen=", "PLAINTEXT://127.0.0.1:9093 127.0.0.1:9645 127.0.0.1:9194 127.0.0.1:9193,127.0.0.1:9197"},
		{"--port-offset 1000", "PLAINTEXT://127.0.0.1:10093 127.0.0.1:10645 127.0.0.1:10194 127.0.0.1:10193,"},
		{"--port-offset 1000", "127.0.0.1:10877 127.0.0.1:11921"},
		{"--port-offset 1 --set listeners=A://[::1]:7000,B://h:8000", "A://[::1]:7001,B://h:8001 127.0.0.1:9646"},
		{"--port-offset 1 --gossip-listen 0.0.0.0:7000 --gossip-advertise h:7000", "h:7000,h:7004"},
		{"--set balsa.rocketmq.gateway.port=7000", "127.0.0.1:9877 127.0.0.1:7010"},
		{"--port-offset 1 --set balsa.log.level=debug", "debug"},
		{"--port-offset 1 --set node.id=7", "node.id is ignored"},
		{"--port-offset 1 --set balsa.join=h:1", "balsa.join is ignored"},
		{"--port-offset 1 --set log.dirs=other", "log.dirs is ignored"},
		{"--gossip-listen 127.0.0.1:0", "needs a fixed port"},
		{"--kafka-listen 127.0.0.1:65535", "would need port 65536"},
		{"--port-offset -1", "--port-offset must be"},
		{"--port-offset 1 --secure --kafka-listen 127.0.0.1:7000", "SASL_SSL://127.0.0.1:7001"},
		{"--port-offset 1 --secure --set listeners=PLAINTEXT://127.0.0.1:7000", "requires no authentication"},
	} {
		if got := describeSecondDevBroker(t, c.args); !strings.Contains(got, c.want) {
			t.Errorf("dev %s: %s\nwant %s", c.args, got, c.want)
		}
	}
}

func TestDevStaysSecuredUntilItIsOpened(t *testing.T) {
	t.Chdir(t.TempDir())
	plan, err := planDev(t, io.Discard, "--port-offset=1", "--secure")
	testkit.Must(t, err)
	testkit.Must(t, os.MkdirAll(plan.brokerDir(1), 0o700))
	closed := datadir.Security{Closed: true, OwnLogin: true}
	testkit.Must(t, closed.Save(vfs.OS(), plan.brokerDir(1)))

	for args, want := range map[string]string{"": "SASL_SSL://", "--secure=false": "PLAINTEXT://"} {
		if got := describeSecondDevBroker(t, "--port-offset=1 "+args); !strings.Contains(got, want) {
			t.Errorf("dev %s after a secured run: %s\nwant %s", args, got, want)
		}
	}
}

// describeSecondDevBroker returns the warnings and the settings of broker 2, or the error.
func describeSecondDevBroker(t *testing.T, args string) string {
	var warnings strings.Builder
	plan, err := planDev(t, &warnings, strings.Fields(args)...)
	if err != nil {
		return err.Error()
	}
	o, err := plan.options(2)
	if err != nil {
		return err.Error()
	}
	b := o.Config
	parts := []string{
		warnings.String(), plan.given["balsa.log.level"],
		strings.Join(b.Listeners(), ","), b.HTTPListen(), b.ClusterListen(), strings.Join(b.Join(), ","),
	}
	rocketMQ, _ := b.RocketMQListeners()
	for _, l := range rocketMQ {
		parts = append(parts, l.Address, l.Gateway)
	}
	return strings.Join(parts, " ")
}

func TestDevAllowsZeroMQOnLoopback(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ args, host, want string }{
		{"", "", "127.0.0.1:5657"},
		{"--set balsa.zeromq.port.offset=1", "", "127.0.0.1:5658"},
		{"--set balsa.zeromq.listen=", "", ""},
		{"", "localhost", "localhost:5557"},
		{"", "127.0.0.2", "127.0.0.2:5557"},
		{"", "::1", "[::1]:5557"},
		{"", "192.0.2.1", ""},
	} {
		plan, err := planDev(t, io.Discard, strings.Fields("--port-offset 1000 "+c.args)...)
		testkit.Must(t, err)
		second, err := plan.options(2)
		testkit.Must(t, err)
		if got, err := second.Config.ZeroMQAddress(config.Endpoint{Host: c.host, Port: 5557}); got != c.want {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestDevClientFilesFollowThePorts(t *testing.T) {
	dir := t.TempDir()
	for offset, want := range map[string]string{"0": "=127.0.0.1:9092,", "1000": "=127.0.0.1:10092,"} {
		plan, err := planDev(t, io.Discard, "--secure", "--data-dir", dir, "--port-offset", offset)
		testkit.Must(t, err)
		got, err := os.ReadFile(filepath.Join(plan.secured, ClientProperties))
		if err != nil || !strings.Contains(string(got), want) {
			t.Errorf("offset %s: %v\n%s", offset, err, got)
		}
	}
}

func TestDevStartsTheBrokersThatItsClusterHas(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster four times")
	}
	dir := t.TempDir()
	flags := devTestFlags(t, dir)
	run := func(args string, brokers int, says string, then func(d *devCluster)) {
		t.Helper()
		var out testkit.Buffer
		plan, err := planDev(t, &out, append(flags, strings.Fields(args)...)...)
		testkit.Must(t, err)
		d := newDevCluster(plan)
		defer d.stopAll()
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
		defer cancel()
		if err := d.startAll(ctx); err != nil || len(d.running) != brokers || !strings.Contains(out.String(), says) {
			t.Fatalf("dev %s: %d brokers run: %v\n%s", args, len(d.running), err, &out)
		}
		if then != nil {
			then(d)
		}
	}
	run("-n 4", 4, "", nil)
	run("-n 1", 4, "--nodes 1 is ignored", nil)
	testkit.Must(t, os.RemoveAll(filepath.Join(dir, "broker-4")))
	run("", 4, "", func(d *devCluster) {
		node := d.running[1].Services().Node
		testkit.UntilOK(t, "decommissioning", func() error { return node.Admin.Decommission(t.Context(), 4, false) })
		testkit.Until(t, "broker 4 has left", func() bool { return node.Image().Brokers[4] == nil })
	})
	run("", 3, "broker 4 was decommissioned", nil)
}

func TestDevStopsAndStartsOneBroker(t *testing.T) {
	dir := t.TempDir()
	flags := devTestFlags(t, dir)
	var log testkit.Buffer
	request := func(args string, code int, says string) {
		t.Helper()
		var out strings.Builder
		line := append([]string{"--data-dir", dir}, strings.Fields(args)...)
		err := runDevCommand(t.Context(), DevCommand(), &out, line...)
		if base.ExitCode(err) != code || !strings.Contains(out.String(), says) {
			t.Fatalf("dev %s: %s%v\n%s", args, &out, err, &log)
		}
	}
	firstListens := func(want bool) {
		t.Helper()
		conn, err := net.Dial("tcp", flags[slices.Index(flags, "--kafka-listen")+1])
		if err == nil {
			conn.Close()
		}
		if (err == nil) != want {
			t.Fatalf("connecting to broker 1: %v", err)
		}
	}
	request("stop 1", base.ExitUnreachable, "")
	done := make(chan error, 1)
	go func() { done <- runDevCommand(t.Context(), DevCommand(), &log, flags...) }()
	t.Cleanup(func() { testkit.Must(t, <-done) })
	testkit.Until(t, "dev is ready", func() bool { return len(done) > 0 || strings.Contains(log.String(), "is ready") })

	for _, invalid := range []string{"stop", "stop x", "pause 1", "--set num.partitions=2 restart 1"} {
		request(invalid, base.ExitUsage, "")
	}
	request("stop 4", base.ExitNotFound, "")
	request("stop 1", base.ExitOK, "broker 1: stopped\nbalsa: while broker 1 is down, commands need --brokers 127.")
	request("status", base.ExitOK, "stopped")
	firstListens(false)
	request("kill 2", base.ExitOK, "broker 2: killed")
	request("restart 3", base.ExitOK, "not ready until more brokers run")
	request("start 2", base.ExitOK, "broker 2: ready")
	request("start 1", base.ExitOK, "broker 1: ready")
	firstListens(true)
	request("start 4", base.ExitOK, "broker 4: ready")
}
