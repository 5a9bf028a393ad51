package runtimes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	// patience is how long a test waits for something that must happen. The machine may be busy.
	patience = 2 * time.Minute

	user     = "app"
	password = "correct-horse-battery"
)

func TestMain(m *testing.M) {
	slog.SetLogLoggerLevel(slog.LevelError) // a requester of RabbitMQ's Go client warns in a loop while it closes
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// run runs a program with additional environment variables, and returns its output.
func run(t *testing.T, env []string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(deadline(t), args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// pipe runs a program with the given input, and returns its standard output.
func pipe(t *testing.T, input string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(deadline(t), args[0], args[1:]...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}

// cluster is three brokers. A secure cluster requires TLS and authentication, and checks ACLs.
type cluster struct {
	*harness.Cluster
	secure bool
}

// newCluster prepares a cluster, including its certificates, without starting it.
func newCluster(t *testing.T, secure bool) *cluster {
	o := harness.Options{Nodes: 3, Dir: t.TempDir(), Set: []string{"group.initial.rebalance.delay.ms=0"}}
	if secure {
		o.Listeners = []string{"SASL_SSL"}
		testkit.Must(t, o.Secure(deadline(t)))
	}
	return &cluster{harness.NewForTest(t, o), secure}
}

func (c *cluster) String() string {
	if c.secure {
		return "secure"
	}
	return "plain"
}

func (c *cluster) addresses() string { return strings.Join(c.Bootstrap(), ",") }

// amqpURL returns the URL of the first broker, with the clients' credentials if the cluster is secure.
func (c *cluster) amqpURL() string {
	if c.secure {
		return "amqps://" + user + ":" + password + "@" + c.Bootstrap()[0]
	}
	return "amqp://" + c.Bootstrap()[0]
}

func (c *cluster) caFile() string { return filepath.Join(c.SecureDir(), "ca.crt") }

// start starts the brokers. A secure cluster gets a user who may use topics, queues and groups, but not administer the cluster.
func (c *cluster) start(t *testing.T) {
	testkit.Must(t, c.Start(deadline(t)))
	if c.secure {
		c.createUser(t)
	}
}

func (c *cluster) createUser(t *testing.T) {
	c.pipe(t, password, "user", "create", user, "--password-file", "-")
	c.balsa(t, "acl", "allow", user, "--producer", "--consumer", "--topic", "*", "--group", "*")
	c.balsa(t, "acl", "allow", user, "create,read,write", "--exchange", "*")
}

// balsa runs a command as the administrator.
func (c *cluster) balsa(t *testing.T, args ...string) {
	t.Helper()
	c.pipe(t, "", args...)
}

// pipe runs a command as the administrator with the given input, and returns its standard output.
func (c *cluster) pipe(t *testing.T, input string, args ...string) string {
	t.Helper()
	if c.secure {
		out, err := c.AsAdmin(deadline(t), input, args...)
		testkit.Must(t, err)
		return out
	}
	return pipe(t, input, c.CommandLine(args...)...)
}

func (c *cluster) tlsConfig(t *testing.T) *tls.Config {
	ca, err := os.ReadFile(c.caFile())
	testkit.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{RootCAs: roots}
}

// reader returns a franz-go client that reads topics from their start.
func (c *cluster) reader(t *testing.T, topics ...string) *kgo.Client {
	opts := []kgo.Opt{kgo.SeedBrokers(c.Bootstrap()...), kgo.ConsumeTopics(topics...), kgo.MetadataMinAge(100 * time.Millisecond)}
	if c.secure {
		opts = append(opts, kgo.DialTLSConfig(c.tlsConfig(t)), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
	}
	cl, err := kgo.NewClient(opts...)
	testkit.Must(t, err)
	t.Cleanup(cl.Close)
	return cl
}
