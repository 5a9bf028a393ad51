package teams

import (
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const password = "correct-horse-battery"

// settings apply in place of those that the suites give their own clusters.
var settings = []string{
	// The HTTP port has no listener for each team, so it needs a login. The listener PLAINTEXT is the operator's.
	"balsa.http.security=plaintext-login", "super.users=User:ANONYMOUS", "balsa.cluster.security=plaintext",
	"balsa.amqp.listen=",

	// The suites expect that a member is removed soon after its process has died.
	"group.consumer.min.session.timeout.ms=6000", "group.consumer.session.timeout.ms=6000",
	"group.consumer.min.heartbeat.interval.ms=500", "group.consumer.heartbeat.interval.ms=500",
	"group.streams.min.session.timeout.ms=10000", "group.streams.session.timeout.ms=10000",
	"group.streams.min.heartbeat.interval.ms=500", "group.streams.heartbeat.interval.ms=500",

	// These settings only save time.
	"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
	"group.initial.rebalance.delay.ms=500", "group.streams.initial.rebalance.delay.ms=0",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
}

// cluster is three brokers with a Kafka listener and a RocketMQ listener for each team.
type cluster struct {
	*harness.Cluster
	operator     *kadm.Client
	teams        map[string]harness.Team
	passwordFile string
}

// startCluster starts brokers with the listeners of the named teams, which it does not create.
func startCluster(t *testing.T, names []string) *cluster {
	o := harness.Options{Nodes: 3, Listeners: []string{"PLAINTEXT"}, Set: slices.Clone(settings)}
	var protocols []string
	for _, name := range names {
		o.Listeners = append(o.Listeners, strings.ToUpper(name))
		o.Set = append(o.Set, "listener.name."+name+"."+config.ListenerVHostSetting+"="+name)
	}
	for _, listener := range o.Listeners {
		protocols = append(protocols, listener+":PLAINTEXT")
	}
	o.Set = append(o.Set, "listener.security.protocol.map="+strings.Join(protocols, ","))

	c := &cluster{Cluster: harness.NewForTest(t, o), teams: map[string]harness.Team{}}
	for _, name := range names {
		c.teams[name] = harness.Team{Name: name, Login: name + "-lead", Operator: c.Bootstrap()}
	}
	for _, n := range c.Nodes {
		c.addPorts(t, n, names)
	}
	c.AllowZeroMQ()
	testkit.Must(t, c.Start(deadline(t)))

	// Some clients give up before a busy machine has created the internal topics.
	c.operator = kadm.NewClient(kafkaClient(t, c.Bootstrap()))
	testkit.UntilOK(t, "the coordinators", func() error {
		return errors.Join(c.operator.FindGroupCoordinators(deadline(t), "g").Error(),
			c.operator.FindTxnCoordinators(deadline(t), "t").Error())
	})

	c.passwordFile = filepath.Join(t.TempDir(), "password")
	testkit.Must(t, os.WriteFile(c.passwordFile, []byte(password), 0o600))
	return c
}

// addPorts gives each team its addresses at a broker.
func (c *cluster) addPorts(t *testing.T, n *harness.Node, names []string) {
	var listeners, gateways []string
	for _, name := range names {
		nameServer, gateway, err := harness.FreeRocketMQPorts()
		testkit.Must(t, err)
		team, listener := c.teams[name], strings.ToUpper(name)
		b := harness.TeamBroker{
			KafkaAddr: n.Listeners[listener], HTTPAddr: startLoginProxy(t, n.HTTPAddr, team.Login),
			NameServerAddr: loopback(nameServer), GatewayAddr: loopback(gateway),
		}
		team.Brokers = append(team.Brokers, b)
		c.teams[name] = team
		listeners = append(listeners, listener+"://"+b.NameServerAddr)
		gateways = append(gateways, fmt.Sprint(gateway))
	}
	n.Set = append(n.Set, "balsa.rocketmq.listen="+strings.Join(listeners, ","),
		"balsa.rocketmq.gateway.port="+strings.Join(gateways, ","))
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", fmt.Sprint(port)) }

// startLoginProxy returns the address of a proxy that adds a user's login to each HTTP request.
func startLoginProxy(t *testing.T, to, user string) (address string) {
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		ErrorLog: log.New(t.Output(), "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", to
			r.Out.SetBasicAuth(user, password)
		},
		Transport: &http.Transport{},
	})
	t.Cleanup(proxy.Close)
	return proxy.Listener.Addr().String()
}

// createTeams creates virtual hosts. Each is administered by its login, and by the clients of its listeners.
func (c *cluster) createTeams(t *testing.T, names ...string) {
	for _, name := range names {
		login := c.teams[name].Login
		c.balsa(t, "vhost", "create", name)
		c.balsa(t, "user", "create", login, "--vhost", name, "--password-file", c.passwordFile)
		c.balsa(t, "acl", "allow", login, "admin", "--vhost", name)
		c.balsa(t, "acl", "allow", "@"+name+"@ANONYMOUS", "admin", "--vhost", name)
	}
}

// balsa runs a command as the operator.
func (c *cluster) balsa(t *testing.T, args ...string) {
	t.Helper()
	command := c.CommandLine(args...)
	if out, err := exec.CommandContext(deadline(t), command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("balsa %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func kafkaClient(t *testing.T, seeds []string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(seeds...), kgo.AlwaysRetryEOF())...)
	testkit.Must(t, err)
	t.Cleanup(client.Close)
	return client
}
