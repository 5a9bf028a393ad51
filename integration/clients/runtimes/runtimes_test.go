package runtimes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// partitions is the number of partitions of each topic. The programs have the same constant.
const partitions = 3

func TestJava(t *testing.T) {
	t.Parallel()
	testLanguage(t, installJava, "kafka-classic", "kafka-consumer", "kafka-share", "rabbitmq", "spring",
		"amqp10-rabbitmq", "amqp10-jms")
}

func TestNode(t *testing.T) {
	t.Parallel()
	testLanguage(t, installNode, "kafkajs", "amqplib", "amqp10-rhea")
}

// testLanguage runs every library against a plain and a secure cluster at the same time. Each broker is killed in turn, so every
// client loses its connection, its leaders and its coordinator. The last one stays down for the final checks and the examples.
func testLanguage(t *testing.T, install func(t *testing.T, caFile string) language, libraries ...string) {
	plain, secure := newCluster(t, false), newCluster(t, true)
	clusters := []*cluster{plain, secure}
	l := install(t, secure.caFile())
	var clients []*client
	for _, c := range clusters {
		c.start(t)
		topics := []string{"topic", "create", "--partitions", strconv.Itoa(partitions), "--replication-factor", "3"}
		for _, library := range libraries {
			k := &client{library: library, cluster: c, processed: map[int]bool{}}
			clients = append(clients, k)
			if k.speaksKafka() {
				topics = append(topics, k.name())
			}
			if strings.HasPrefix(library, "amqp10") {
				c.declareQueue(t, k.name())
			}
			if library == "kafka-share" {
				c.balsa(t, "config", "set", "--group", k.name(), "share.auto.offset.reset=earliest")
			}
		}
		c.balsa(t, topics...)
	}

	p := startProcess(t, l, clients)
	p.awaitProgress(t, "with all brokers")
	last := len(plain.Nodes) - 1
	for i := range last + 1 {
		for _, c := range clusters {
			testkit.Must(t, c.Nodes[i].Kill())
		}
		p.awaitProgress(t, fmt.Sprintf("after broker %d was killed", i+1))
		if i == last {
			break
		}
		for _, c := range clusters {
			testkit.Must(t, c.Nodes[i].Start())
		}
		for _, c := range clusters {
			testkit.Must(t, c.Nodes[i].WaitReady(deadline(t)))
		}
	}
	p.finish(t)
	for _, c := range clients {
		if c.speaksKafka() {
			checkLog(t, c)
		}
	}
	for _, c := range clusters {
		t.Run("examples/"+c.String(), func(t *testing.T) { testExamples(t, l, c) })
	}
}

func (c *client) speaksKafka() bool { return strings.HasPrefix(c.library, "kafka") }

// checkLog reads a topic from the surviving brokers. It must have every acknowledged record once, as the producers are idempotent.
func checkLog(t *testing.T, c *client) {
	t.Helper()
	ctx, reader := deadline(t), c.cluster.reader(t, c.name())
	missing := c.confirmedSoFar()
	for len(missing) > 0 {
		if ctx.Err() != nil {
			t.Fatalf("%s: acknowledged records are not in the log: %v", c.name(), missing)
		}
		for _, r := range reader.PollFetches(ctx).Records() {
			number, err := strconv.Atoi(string(r.Value))
			testkit.Must(t, err)
			i := slices.Index(missing, number)
			if i < 0 {
				t.Fatalf("%s: record %d is in the log twice, or was never acknowledged", c.name(), number)
			}
			missing = slices.Delete(missing, i, i+1)
		}
	}
}

// testExamples runs the programs of examples/ in a language.
func testExamples(t *testing.T, l language, c *cluster) {
	kafka, env := []string{c.Bootstrap()[0]}, l.env
	if c.secure {
		// The Java example reads a client file, and the Node.js example reads its environment.
		file := filepath.Join(t.TempDir(), "client.properties")
		testkit.Must(t, os.WriteFile(file, fmt.Appendf(nil, "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"+
			"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;\n",
			user, password), 0o600))
		kafka = append(kafka, file)
		env = slices.Concat(env, []string{"KAFKA_USER=" + user, "KAFKA_PASSWORD=" + password})
	}
	type program struct {
		command []string
		want    string
	}
	programs := []program{{l.command("kafka", kafka...), "read hello\nread bonjour\nread hallo\n"}}
	for _, name := range l.amqpExamples {
		programs = append(programs, program{l.command(name, c.amqpURL()), "took tea\ntook milk\ntook bread\n"})
	}
	for _, example := range programs {
		out := run(t, env, example.command...)
		var received string
		for line := range strings.Lines(out) {
			if strings.HasPrefix(line, "read ") || strings.HasPrefix(line, "took ") {
				received += line
			}
		}
		if received != example.want {
			t.Errorf("%v printed\n%s\nwant\n%s", example.command, out, example.want)
		}
	}
}
