package rocketmq

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/primitive"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	user   = "app"
	secret = "correct-horse-battery"
)

// target is the cluster that a test's clients use.
type target struct {
	nameServers string           // separated by semicolons
	gateway     string           // the address of one broker
	endpoints   string           // for gRPC clients, separated by semicolons
	balsa       *harness.Cluster // nil with -peer
	secure      bool             // the cluster requires TLS and signatures, and checks ACLs
}

// startTarget starts three Balsa brokers, or Apache RocketMQ with -peer.
func startTarget(t *testing.T) *target {
	if !*onPeer {
		return startBalsa(t, harness.Options{})
	}
	needJava(t)
	c, err := peers.StartRocketMQ(deadline(t), t.TempDir(), peers.RocketMQOptions{
		Nodes: 1, JVM: quickJVM, Settings: []string{"transactionCheckInterval=5000"},
	})
	testkit.Must(t, err)
	t.Cleanup(c.Close)
	return &target{nameServers: c.NameServer, gateway: c.Nodes[0].Addr}
}

func skipOnPeer(t *testing.T) {
	if *onPeer {
		t.Skip("this test applies only to Balsa")
	}
}

func startBalsa(t *testing.T, o harness.Options) *target {
	skipOnPeer(t)
	o.Nodes, o.RocketMQ, o.GRPC = 3, true, true
	c := harness.StartForTest(t, o)
	return &target{
		nameServers: c.NameServers(), gateway: c.Nodes[0].GatewayAddr, endpoints: c.GRPCEndpoints(),
		balsa: c,
	}
}

// startSecure starts a secured cluster with a user who can sign requests, and who has no permissions yet.
func startSecure(t *testing.T) *target {
	skipOnPeer(t)
	o := harness.Options{Dir: t.TempDir(), Listeners: []string{"SASL_SSL"}}
	testkit.Must(t, o.Secure(deadline(t)))
	c := startBalsa(t, o)
	c.secure = true
	_, err := c.balsa.AsAdmin(deadline(t), secret, "user", "create", user, "--password-file", "-")
	testkit.Must(t, err)
	_, err = c.balsa.AsAdmin(deadline(t), secret, "user", "secret", user, "--secret-file", "-")
	testkit.Must(t, err)
	return c
}

// allowAll lets the user work with all topics, groups and transactions, but not administer the cluster.
func (c *target) allowAll(t *testing.T) {
	c.command(t, "acl", "allow", user, "--producer", "--consumer", "--topic", "*", "--group", "*", "--transactional-id", "*")
}

func (c *target) caFile() string { return filepath.Join(c.balsa.SecureDir(), "ca.crt") }

// resolver gives the name servers to the Go client.
func (c *target) resolver() primitive.NsResolver {
	return primitive.NewPassthroughResolver(strings.Split(c.nameServers, ";"))
}

// command runs a balsa command as the administrator, and returns its output.
func (c *target) command(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.tryCommand(t, args...)
	testkit.Must(t, err)
	return out
}

func (c *target) tryCommand(t *testing.T, args ...string) (string, error) {
	if c.secure {
		return c.balsa.AsAdmin(deadline(t), "", args...)
	}
	command := c.balsa.CommandLine(args...)
	return output(exec.CommandContext(deadline(t), command[0], command[1:]...))
}

// query runs a balsa command, and decodes its JSON output.
func (c *target) query(t *testing.T, into any, args ...string) error {
	out, err := c.tryCommand(t, append(args, "-o", "json")...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), into)
}

// createTopics creates topics with the given number of queues.
func (c *target) createTopics(t *testing.T, queues int, topics ...string) {
	t.Helper()
	count := strconv.Itoa(queues)
	if c.balsa != nil {
		c.command(t, append([]string{"topic", "create", "--partitions", count, "--replication-factor", "3"}, topics...)...)
		return
	}
	for _, topic := range topics {
		_, err := call(deadline(t), c.gateway, codeCreateTopic, map[string]string{
			"topic": topic, "defaultTopic": "TBW102", "readQueueNums": count, "writeQueueNums": count, "perm": "6",
			"topicFilterType": "SINGLE_TAG",
		}, nil)
		testkit.Must(t, err)
		await(t, "the route of "+topic, func() error {
			_, err := call(deadline(t), c.nameServers, codeRoute, map[string]string{"topic": topic}, nil)
			return err
		})
	}
}

// output runs a program and returns its standard output. An error includes the end of all that it printed.
func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		printed := string(out) + stderr.String()
		err = fmt.Errorf("%s: %w\n%s", filepath.Base(cmd.Path), err, printed[max(0, len(printed)-20_000):])
	}
	return string(out), err
}
