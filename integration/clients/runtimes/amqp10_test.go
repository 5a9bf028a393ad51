package runtimes

import (
	"flag"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"testing"

	rabbit "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var otherServer = flag.String("amqp", "",
	"run TestAMQP10 against the brokers at these comma-separated URLs, with user and password, instead of Balsa")

// amqp10Programs lists the programs in amqp10/ with their scenarios.
var amqp10Programs = []struct {
	name      string
	install   func(t *testing.T) (command []string)
	scenarios string
}{
	{
		"rabbitmq-java", javaScenarios("RabbitScenarios", rabbitJava),
		"management outcomes annotations large batches pause request stream deleted",
	},
	{"qpid-jms", javaScenarios("JmsScenarios", qpidJMS), "types large outcomes drain request missing"},
	{"spring", javaScenarios("SpringScenarios", springStarter), "listener outcomes request large"},
	{"spring-rabbitmq", javaScenarios("SpringRabbitScenarios", springRabbitStarter), "management outcomes request large"},
	{"rabbitmq-python", rabbitPythonScenarios, "management outcomes annotations large request stream"},
	{"proton", protonScenarios, "types large outcomes drain presettled stream missing"},
	{"rhea", rheaScenarios, "outcomes annotations large drain request stream missing"},
}

// TestAMQP10 runs the scenarios of every AMQP 1.0 client against one cluster.
func TestAMQP10(t *testing.T) {
	t.Parallel()
	urls := amqp10Brokers(t)
	for i, program := range amqp10Programs {
		t.Run(program.name, func(t *testing.T) {
			publishTo, consumeFrom := urls[i%len(urls)], urls[(i+1)%len(urls)]
			runScenarios(t, program.install(t), publishTo, consumeFrom, strings.Fields(program.scenarios))
		})
	}
	t.Run("rabbitmq-go", func(t *testing.T) { testGoScenarios(t, urls[0], urls[len(urls)-1]) })
	if *otherServer == "" { // RabbitMQ 4.2 has no delivery delay
		t.Run("qpid-jms-delay", func(t *testing.T) {
			runScenarios(t, javaScenarios("JmsScenarios", qpidJMS)(t), urls[0], urls[len(urls)-1], []string{"delay"})
		})
	} else {
		t.Run("workloads/java", func(t *testing.T) { runWorkloads(t, urls, installJava, "amqp10-rabbitmq", "amqp10-jms") })
		t.Run("workloads/node", func(t *testing.T) { runWorkloads(t, urls, installNode, "amqp10-rhea") })
	}
}

// amqp10Brokers returns the URLs of the brokers under test.
func amqp10Brokers(t *testing.T) (urls []string) {
	if *otherServer != "" {
		return strings.Split(*otherServer, ",")
	}
	c := newCluster(t, false)
	c.start(t)
	for _, address := range c.Bootstrap() {
		urls = append(urls, "amqp://guest:guest@"+address)
	}
	return urls
}

// uniquePrefix keeps the queues of programs apart, also those of several runs against the same server.
func uniquePrefix(t *testing.T) string { return harness.UniqueSuffix(t.Name()) + "-" }

func runScenarios(t *testing.T, command []string, publishTo, consumeFrom string, scenarios []string) {
	prefix, admin := uniquePrefix(t), dialAMQP10(t, publishTo, nil)
	for _, scenario := range scenarios {
		prepareScenario(t, admin, prefix, scenario)
	}
	args := slices.Concat(command, []string{publishTo, consumeFrom, prefix}, scenarios)
	out, err := exec.CommandContext(deadline(t), args[0], args[1:]...).CombinedOutput()
	lines := strings.Split(string(out), "\n")
	failed := slices.DeleteFunc(scenarios, func(name string) bool { return slices.Contains(lines, "ok "+name) })
	if err != nil || len(failed) > 0 {
		t.Errorf("failed scenarios: %v; error of the process: %v\n%s", failed, err, out)
	}
}

// prepareScenario declares the queues of a scenario, because only RabbitMQ's own clients can declare queues.
func prepareScenario(t *testing.T, admin *rabbit.AmqpConnection, prefix, scenario string) {
	name := prefix + scenario
	switch scenario {
	case "management": // declares its own queues
	case "stream":
		declare(t, admin, &rabbit.StreamQueueSpecification{Name: name})
	case "outcomes", "annotations":
		declare(t, admin, &rabbit.QuorumQueueSpecification{Name: name + "-dead"})
		declare(t, admin, &rabbit.QuorumQueueSpecification{
			Name: name, DeadLetterRoutingKey: name + "-dead", Arguments: map[string]any{"x-dead-letter-exchange": ""},
		})
	case "request":
		declare(t, admin, &rabbit.ClassicQueueSpecification{Name: name})
		declare(t, admin, &rabbit.ClassicQueueSpecification{Name: name + "-replies"})
	default:
		declare(t, admin, &rabbit.QuorumQueueSpecification{Name: name})
	}
}

// runWorkloads runs the AMQP 1.0 clients of TestJava or TestNode against another server, without TLS and without kills.
func runWorkloads(t *testing.T, urls []string, install func(*testing.T, string) language, libraries ...string) {
	var addresses []string
	for _, text := range urls {
		u, err := url.Parse(text)
		testkit.Must(t, err)
		addresses = append(addresses, u.Host)
	}
	other := &cluster{Cluster: harness.Attach(addresses, make([]string, len(addresses)))}
	l := install(t, newCluster(t, true).caFile())
	var clients []*client
	for _, library := range libraries {
		c := &client{library: library, cluster: other, processed: map[int]bool{}}
		other.declareQueue(t, c.name())
		clients = append(clients, c)
	}
	p := startProcess(t, l, clients)
	p.awaitProgress(t, "with all brokers")
	p.finish(t)
}
