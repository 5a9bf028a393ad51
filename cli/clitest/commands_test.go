// Package clitest has the tests that run whole commands, most of them against brokers in the same process.
package clitest

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	urfave "github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/servertest"
)

// shortTimeout is the --timeout of a command that must reach the broker, and then time out. The flag also limits the
// first connection, so a lower value would leave less time for that than all other commands have.
const shortTimeout = "6s"

// TestMain keeps the commands away from the clusters and profiles of the person who runs the tests.
func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "balsa-config")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	os.Setenv("XDG_CONFIG_HOME", dir)
	for _, name := range []string{"BALSA_PROFILE", "BALSA_BROKERS", "BALSA_CLIENT_CONFIG"} {
		os.Unsetenv(name)
	}
	m.Run()
}

func testApp() *urfave.App { return cli.NewApp(strings.NewReader(""), io.Discard, io.Discard) }

// testBroker starts a single broker in this process and returns its address.
func testBroker(t *testing.T, set map[string]string) string {
	t.Helper()
	addr, _ := runBroker(t, set)
	return addr
}

// runBroker is like testBroker, and also returns the broker.
func runBroker(t *testing.T, set map[string]string) (string, *servertest.Broker) {
	t.Helper()
	static := map[string]string{
		"group.initial.rebalance.delay.ms": "0", "balsa.log.level": "error",
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
	}
	maps.Copy(static, set)
	b := servertest.Start(t, static)
	return b.Address, b
}

// commands runs command lines against a broker.
type commands struct {
	t    *testing.T
	addr string
}

func (c commands) run(line string) (code int, stdout, stderr string) {
	c.t.Helper()
	return c.runWith("", line)
}

// runWith is run with a text on standard input.
func (c commands) runWith(stdin, line string) (code int, stdout, stderr string) {
	c.t.Helper()
	var o, e bytes.Buffer
	args := strings.Fields("balsa " + line)
	if c.addr != "" {
		args = append(args, "--brokers", c.addr)
	}
	code = cli.Run(c.t.Context(), args, strings.NewReader(stdin), &o, &e)
	return code, o.String(), e.String()
}

// must runs a command that must succeed and print each of the given texts.
func (c commands) must(line string, says ...string) string {
	c.t.Helper()
	code, stdout, stderr := c.run(line)
	if code != 0 {
		c.t.Fatalf("balsa %s: exit code %d\n%s%s", line, code, stdout, stderr)
	}
	for _, s := range says {
		if !strings.Contains(squeezed(stdout), s) {
			c.t.Errorf("balsa %s does not say %q:\n%s", line, s, stdout)
		}
	}
	return stdout
}

// fails runs a command that must fail with the given exit code and a one-line error that contains the given text.
func (c commands) fails(line string, code int, says string) {
	c.t.Helper()
	got, stdout, stderr := c.run(line)
	if got != code || !strings.Contains(stderr, says) || strings.Count(strings.TrimSpace(stderr), "\n") > 0 {
		c.t.Errorf("balsa %s: exit code %d, want %d and %q\n%s%s", line, got, code, says, stdout, stderr)
	}
}

// feed runs a command with an input, which must succeed.
func (c commands) feed(line, input string) {
	c.t.Helper()
	if code, stdout, stderr := c.runWith(input, line); code != 0 {
		c.t.Fatalf("balsa %s: exit code %d\n%s%s", line, code, stdout, stderr)
	}
}

// send runs balsa produce with an input, and returns its exit code and standard error.
func (c commands) send(line, input string) (code int, said string) {
	c.t.Helper()
	var o, e bytes.Buffer
	args := append([]string{"balsa", "produce", "--brokers", c.addr}, strings.Split(line, " ")...)
	code = cli.Run(c.t.Context(), args, strings.NewReader(input), &o, &e)
	return code, e.String()
}

// awaits runs a command until it prints some words.
func (c commands) awaits(line, words string) {
	c.t.Helper()
	testkit.UntilOK(c.t, "balsa "+line, func() error {
		if out := c.must(line); !strings.Contains(squeezed(out), words) {
			return fmt.Errorf("it does not print %q:\n%s", words, out)
		}
		return nil
	})
}

// squeezed collapses each run of white space into one space.
func squeezed(s string) string { return strings.Join(strings.Fields(s), " ") }

func (c commands) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.addr), kgo.RecordPartitioner(kgo.ManualPartitioner())}, opts...)...)
	testkit.Must(c.t, err)
	c.t.Cleanup(cl.CloseAllowingRebalance)
	return cl
}

func (c commands) produce(topic string, partition int32, n int) {
	c.t.Helper()
	cl := c.client()
	for i := range n {
		if err := cl.ProduceSync(c.t.Context(), &kgo.Record{Topic: topic, Partition: partition, Value: fmt.Append(nil, "v", i)}).FirstErr(); err != nil {
			c.t.Fatal(err)
		}
	}
}
