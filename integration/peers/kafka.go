package peers

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

const (
	kafkaVersion   = "4.4.0"
	kafkaClusterID = "q1Sh-9_ISia_zwGINzRvyQ"
)

// kafkaJVM has the heap size and the collector settings of Kafka's start scripts.
const kafkaJVM = "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35"

var javaVersion = regexp.MustCompile(`version "([^"]+)"`)

// StartKafka starts Apache Kafka with its files in dir, and returns when all brokers have joined. Node i has the ID i+1
// and is both a broker and a KRaft controller. Apart from min.insync.replicas=2, the brokers have Kafka's defaults and
// the given settings, each of the form KEY=VALUE.
func StartKafka(ctx context.Context, dir string, settings ...string) (*Cluster, error) {
	if err := requireTool("java", "Debian: apt-get install default-jre-headless"); err != nil {
		return nil, err
	}
	classPath, err := installJars(ctx, "kafka-"+kafkaVersion, "org.apache.kafka:kafka_2.13:"+kafkaVersion,
		"org.apache.kafka:kafka-tools:"+kafkaVersion, "org.slf4j:slf4j-simple:1.7.36")
	if err != nil {
		return nil, err
	}
	c := &Cluster{Version: "Apache Kafka " + kafkaVersion}
	out, _ := output(exec.CommandContext(ctx, "java", "-version"))
	if found := javaVersion.FindSubmatch(out); found != nil {
		c.Version += " on Java " + string(found[1])
	}
	if err := c.startKafka(ctx, dir, classPath, settings); err != nil {
		c.Close()
		return nil, fmt.Errorf("start Kafka: %w", err)
	}
	return c, nil
}

func (c *Cluster) startKafka(ctx context.Context, dir, classPath string, settings []string) error {
	ports, err := harness.FreePorts(2 * nodes)
	if err != nil {
		return err
	}
	clientPorts, controllerPorts := ports[:nodes], ports[nodes:]
	var voters []string
	for i, port := range controllerPorts {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, loopback(port)))
	}
	configs := make([]string, nodes)
	for i := range nodes {
		home := filepath.Join(dir, fmt.Sprint("kafka-", i+1))
		lines := append([]string{
			"process.roles=broker,controller",
			fmt.Sprint("node.id=", i+1),
			"controller.quorum.voters=" + strings.Join(voters, ","),
			"controller.listener.names=CONTROLLER",
			"listeners=PLAINTEXT://" + loopback(clientPorts[i]) + ",CONTROLLER://" + loopback(controllerPorts[i]),
			"log.dirs=" + home,
			"min.insync.replicas=2",
		}, settings...)
		configs[i] = home + ".properties"
		if err := os.WriteFile(configs[i], []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			return err
		}
		format := exec.CommandContext(ctx, "java", "-XX:TieredStopAtLevel=1", "-cp", classPath, "kafka.tools.StorageTool",
			"format", "--cluster-id", kafkaClusterID, "--config", configs[i])
		if _, err := output(format); err != nil {
			return err
		}
	}
	for i, config := range configs {
		args := append(strings.Fields(kafkaJVM), "-cp", classPath, "kafka.Kafka", config)
		p, err := c.start(exec.Command("java", args...), filepath.Join(dir, fmt.Sprintf("kafka-%d.log", i+1)))
		if err != nil {
			return err
		}
		c.Nodes = append(c.Nodes, &Node{Process: p, Addr: loopback(clientPorts[i])})
	}
	for _, n := range c.Nodes {
		if err := n.waitListening(ctx, n.Addr); err != nil {
			return err
		}
	}
	brokers := harness.Attach(c.Addrs(), make([]string, nodes))
	return harness.Until(ctx, 200*time.Millisecond, "wait for all brokers", func() error {
		ids, err := brokers.Brokers(ctx)
		if err == nil && len(ids) < nodes {
			err = fmt.Errorf("the metadata lists only %v", ids)
		}
		return err
	})
}
