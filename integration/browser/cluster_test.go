package browser

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var (
	pictures = flag.String("pictures", "", "the folder for the pictures of the run; empty: none are kept")
	// binary is the balsa under test, in a folder of its own name: the commands that pages show find it there.
	binary string
)

// patience bounds every wait. It is no measurement: a machine under load needs much of it.
const patience = 3 * time.Minute

func TestMain(m *testing.M) {
	flag.Parse()
	if binary = os.Getenv("BALSA_BIN"); filepath.Base(binary) != "balsa" {
		fmt.Fprintln(os.Stderr, "BALSA_BIN is the binary under test, called balsa: make browser builds and names it")
		os.Exit(1)
	}
	removeProvider := installProvider()
	enterOwnNetwork()
	code := m.Run()
	closeChromium()
	removeProvider()
	os.Exit(code)
}

// enterOwnNetwork runs this program again in a network namespace that has only loopback, if it may. Chromium gives its requests up whenever an interface
// of the machine comes or goes, and tests with containers cause that all the time.
func enterOwnNetwork() {
	const inside, loopback = "BROWSER_TESTS_OWN_NETWORK", "ip link set lo up"
	unshare, err := exec.LookPath("unshare")
	if os.Getenv(inside) != "" || err != nil || exec.Command(unshare, "--net", "sh", "-c", loopback).Run() != nil {
		return
	}
	err = syscall.Exec(unshare, append([]string{unshare, "--net", "sh", "-c", loopback + ` && exec "$@"`, "sh"}, os.Args...), append(os.Environ(), inside+"=1"))
	fmt.Fprintln(os.Stderr, "the tests stay in the machine's network:", err)
}

// until waits for f to return nil.
func until(t testing.TB, what string, f func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	testkit.Must(t, harness.Until(ctx, 250*time.Millisecond, what, f))
}

// cluster is three brokers, and a shell that reaches them.
type cluster struct {
	*harness.Cluster
	t      testing.TB
	scheme string
	env    []string
}

// start runs three brokers. With secured, all ports are encrypted and ask for a login. prepare runs before they start.
func start(t testing.TB, secured bool, prepare func(*harness.Cluster), set ...string) *cluster {
	t.Helper()
	o := harness.Options{Nodes: 3, Dir: t.TempDir(), Binary: binary}
	c := &cluster{t: t, scheme: "http://", env: append(os.Environ(), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"))}
	if secured {
		o.Listeners, c.scheme = []string{"SASL_SSL"}, "https://"
		testkit.Must(t, o.Secure(t.Context()))
		set = append(set, "balsa.http.security=login")
		c.env = append(c.env, "BALSA_CLIENT_CONFIG="+filepath.Join(o.SecureDir(), "client.properties"), "KCAT_CONFIG="+filepath.Join(o.SecureDir(), "client-librdkafka.conf"))
	}
	// Leaders stay where the test has put them.
	o.Set = slices.Concat(o.Set, []string{"balsa.amqp.listen=", "offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0", "auto.leader.rebalance.enable=false"}, set)
	c.Cluster = harness.NewForTest(t, o, prepare)
	c.env = append(c.env, "BALSA_BROKERS="+strings.Join(c.Bootstrap(), ","))
	for _, n := range c.Nodes {
		testkit.Must(t, n.Start())
	}
	until(t, "the brokers are ready", func() error {
		if slices.ContainsFunc(c.Nodes, func(n *harness.Node) bool { return !n.Printed(" is ready: ") }) {
			return errors.New("not yet")
		}
		return nil
	})
	return c
}

// console returns the address that a broker has printed.
func (c *cluster) console(id int32) string {
	c.t.Helper()
	log, err := os.ReadFile(c.Node(id).Log)
	testkit.Must(c.t, err)
	found := regexp.MustCompile(`console at (` + c.scheme + `\S+)/\n`).FindSubmatch(log)
	if found == nil {
		c.t.Fatalf("broker %d has printed no address of its console", id)
	}
	return string(found[1])
}

// shell makes a command of bash. args are $1, $2 and so on.
func (c *cluster) shell(script string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), "bash", append([]string{"-e", "-o", "pipefail", "-c", script, "bash"}, args...)...)
	cmd.Env, cmd.Dir, cmd.WaitDelay = c.env, filepath.Dir(c.Nodes[0].Dir), time.Second
	return cmd
}

// run runs a script, and returns what it prints.
func (c *cluster) run(script string, args ...string) string {
	c.t.Helper()
	out, err := c.shell(script, args...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// shows waits until what a script prints matches a regular expression, whatever its exit code is.
func (c *cluster) shows(script, pattern string, args ...string) {
	c.t.Helper()
	want := regexp.MustCompile(pattern)
	until(c.t, script+" shows "+pattern, func() error {
		if out, _ := c.shell(script, args...).CombinedOutput(); !want.Match(out) {
			return fmt.Errorf("it printed:\n%s", out)
		}
		return nil
	})
}

// background runs one command until the test ends.
func (c *cluster) background(command string, args ...string) *exec.Cmd {
	c.t.Helper()
	cmd := c.shell("exec "+command, args...)
	testkit.Must(c.t, cmd.Start())
	c.t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context has killed it
	return cmd
}

// client makes a Kafka client of a cluster without login.
func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Bootstrap()...))...)
	testkit.Must(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}
