package peers

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit/install"
)

// The versions of Apache Kafka that the tests use.
const (
	KafkaVersion    = "4.4.0"
	OldKafkaVersion = "3.9.1"
)

const kafkaClusterID = "q1Sh-9_ISia_zwGINzRvyQ"

const (
	// kafkaJVM has the settings of Kafka's start scripts, except that the heap may grow for thousands of partitions.
	kafkaJVM = "-Xms1g -Xmx3g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 " +
		KeepCompilerThreads
	// LightJVM has the options that save CPU time in a Java program that does little work.
	LightJVM = "-Xms256m -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData"
)

var javaVersion = regexp.MustCompile(`version "([^"]+)"`)

// KafkaOptions configure a cluster of Apache Kafka.
type KafkaOptions struct {
	Dir     string // the parent of the data directories and logs
	Version string // the default is KafkaVersion
	// Nodes is the number of initial nodes, each of which is both a broker and a KRaft controller.
	Nodes int
	// JVM has the options of the Java runtime. The default is those of Kafka's start scripts.
	JVM string
	// Settings has settings of the form KEY=VALUE for all brokers.
	Settings []string
	// Certificate, if set, is a PEM file with a certificate and its key. Each broker then has a second listener, which
	// requires SCRAM-SHA-512 over TLS.
	Certificate string
	// Launcher, if set, starts each node. The brokers then replicate through a listener that clients do not use.
	Launcher harness.Launcher
}

// Kafka is a running cluster of Apache Kafka. Node i has the ID i+1.
type Kafka struct {
	*Cluster
	// SecureAddrs has each node's address for SCRAM over TLS, if KafkaOptions.Certificate is set.
	SecureAddrs []string

	o            KafkaOptions
	classPath    string
	controllers  []string   // the addresses of the initial nodes' controller listeners
	clusterAddrs [][]string // for each node, the listeners to which only nodes connect
}

// StartKafka starts three nodes of Apache Kafka with their files in dir. Apart from min.insync.replicas=2, the brokers
// have Kafka's defaults and the given settings, each of the form KEY=VALUE.
func StartKafka(ctx context.Context, dir string, settings ...string) (*Cluster, error) {
	settings = append([]string{"min.insync.replicas=2"}, settings...)
	k, err := NewKafka(ctx, KafkaOptions{Dir: dir, Nodes: nodes, Settings: settings})
	if err != nil {
		return nil, err
	}
	return k.Cluster, nil
}

// InstallKafka installs a version of Apache Kafka, and returns its class path.
func InstallKafka(ctx context.Context, version string) (string, error) {
	if err := install.RequireTool("java", "Debian: apt-get install default-jre-headless"); err != nil {
		return "", err
	}
	return InstallJars(ctx, "kafka-"+version, "org.apache.kafka:kafka_2.13:"+version,
		"org.apache.kafka:kafka-tools:"+version, "org.slf4j:slf4j-simple:1.7.36")
}

// NewKafka starts Apache Kafka, and returns when all brokers have joined.
func NewKafka(ctx context.Context, o KafkaOptions) (*Kafka, error) {
	o.Version, o.JVM = cmp.Or(o.Version, KafkaVersion), cmp.Or(o.JVM, kafkaJVM)
	classPath, err := InstallKafka(ctx, o.Version)
	if err != nil {
		return nil, err
	}
	k := &Kafka{
		Cluster: &Cluster{Version: "Apache Kafka " + o.Version, launcher: o.Launcher}, o: o, classPath: classPath,
	}
	out, _ := output(exec.CommandContext(ctx, "java", "-version"))
	if found := javaVersion.FindSubmatch(out); found != nil {
		k.Version += " on Java " + string(found[1])
	}
	ports, err := harness.FreePorts(o.Nodes)
	if err != nil {
		return nil, err
	}
	for _, port := range ports {
		k.controllers = append(k.controllers, loopback(port))
	}
	if err := k.AddBrokers(ctx, o.Nodes); err != nil {
		k.Close()
		return nil, fmt.Errorf("start Kafka: %w", err)
	}
	return k, nil
}

// AddBrokers starts further nodes, and returns when they have joined. All earlier nodes must be running. Nodes beyond
// KafkaOptions.Nodes are not controllers.
func (k *Kafka) AddBrokers(ctx context.Context, count int) error {
	first := len(k.Nodes) + 1
	for id := first; id < first+count; id++ {
		if err := k.format(ctx, id); err != nil {
			return err
		}
	}
	for id := first; id < first+count; id++ {
		if err := k.Launch(id); err != nil {
			return err
		}
	}
	return k.waitJoined(ctx)
}

// Revive starts the nodes that have exited, and returns when all have joined.
func (k *Kafka) Revive(ctx context.Context) error {
	for i, n := range k.Nodes {
		select {
		case <-n.exited:
			if err := k.Launch(i + 1); err != nil {
				return err
			}
		default:
		}
	}
	return k.waitJoined(ctx)
}

func (k *Kafka) waitJoined(ctx context.Context) error {
	for _, n := range k.Nodes {
		if err := n.waitListening(ctx, n.Addr); err != nil {
			return err
		}
	}
	brokers := harness.Attach(k.Addrs(), make([]string, len(k.Nodes)))
	return harness.Until(ctx, 200*time.Millisecond, "wait for all brokers", func() error {
		ids, err := brokers.Brokers(ctx)
		if err == nil && len(ids) < len(k.Nodes) {
			err = fmt.Errorf("the metadata lists only %v", ids)
		}
		return err
	})
}

// DataDir returns the data directory of a node.
func (k *Kafka) DataDir(id int) string { return filepath.Join(k.o.Dir, fmt.Sprint("kafka-", id)) }

// format adds a node, writes its configuration, and formats its data directory.
func (k *Kafka) format(ctx context.Context, id int) error {
	ports, err := harness.FreePorts(3)
	if err != nil {
		return err
	}
	k.Nodes = append(k.Nodes, &Node{Addr: loopback(ports[0])})
	roles, listeners := "broker", "PLAINTEXT://"+loopback(ports[0])
	var voters, secure, replication, clusterAddrs []string
	for i, addr := range k.controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, addr))
	}
	if k.o.Certificate != "" {
		k.SecureAddrs = append(k.SecureAddrs, loopback(ports[1]))
		listeners += ",SASL_SSL://" + loopback(ports[1])
		secure = []string{
			"ssl.keystore.type=PEM", "ssl.keystore.location=" + k.o.Certificate,
			"sasl.enabled.mechanisms=SCRAM-SHA-512",
			"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=" +
				"org.apache.kafka.common.security.scram.ScramLoginModule required;",
		}
	}
	if k.o.Launcher != nil {
		listeners += ",REPLICATION://" + loopback(ports[2])
		replication = []string{"inter.broker.listener.name=REPLICATION"}
		clusterAddrs = append(clusterAddrs, loopback(ports[2]))
	}
	advertised := listeners
	if id <= len(k.controllers) {
		roles += ",controller"
		listeners += ",CONTROLLER://" + k.controllers[id-1]
		clusterAddrs = append(clusterAddrs, k.controllers[id-1])
	}
	k.clusterAddrs = append(k.clusterAddrs, clusterAddrs)

	lines := slices.Concat([]string{
		"process.roles=" + roles,
		fmt.Sprint("node.id=", id),
		"controller.quorum.voters=" + strings.Join(voters, ","),
		"controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=" +
			"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT,SASL_SSL:SASL_SSL",
		"listeners=" + listeners,
		"advertised.listeners=" + advertised,
		"log.dirs=" + k.DataDir(id),
	}, secure, replication, k.o.Settings)
	config := k.DataDir(id) + ".properties"
	if err := os.WriteFile(config, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		return err
	}
	_, err = output(exec.CommandContext(ctx, "java", append(strings.Fields(LightJVM), "-cp", k.classPath,
		"kafka.tools.StorageTool", "format", "--cluster-id", kafkaClusterID, "--config", config)...))
	return err
}

// Launch starts the process of a node that is not running, and returns at once.
func (k *Kafka) Launch(id int) (err error) {
	args := append(strings.Fields(k.o.JVM), "-cp", k.classPath, "kafka.Kafka", k.DataDir(id)+".properties")
	cmd := exec.Command("java", args...)
	k.Nodes[id-1].Process, err = k.startNode(cmd, k.DataDir(id)+".log", id, k.clusterAddrs[id-1]...)
	return err
}
