package image

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var checks = map[string]func(*testing.T, engine){
	"defaults": checkDefaults, "random ports": checkRandomPorts, "dev": checkDev, "Kafka service": checkKafkaService,
	"misplaced volume": checkMisplacedVolume,
	"volume":           checkVolume, "users": checkUsers, "configured": checkConfigured, "secured": checkSecured,
	"secured dev": checkSecuredDev, "RabbitMQ service": checkRabbitMQService, "Bitnami service": checkBitnamiService,
	"tmpfs": checkTmpfs, "ZeroMQ": checkZeroMQ, "ZeroMQ dev": checkZeroMQDev, "ZeroMQ range": checkZeroMQRange,
	"ZeroMQ closed": checkZeroMQClosed, "revoked account": checkRevokedAccount,
}

func TestWithoutEngine(t *testing.T) {
	dir := buildContext(t)
	run := func(name string, f forwarding) {
		t.Run(name+"/"+string(f), func(t *testing.T) {
			t.Parallel()
			checks[name](t, newChroots(t, dir, f))
		})
	}
	for name := range checks {
		run(name, viaProxy)
	}
	run("random ports", viaDNAT)
	run("random ports", viaRootless)
}

func TestWithDocker(t *testing.T) {
	image := buildImage(t, buildContext(t))
	for name, check := range checks {
		t.Run(name, func(t *testing.T) { check(t, newDocker(t, image)) })
	}
}

// quickGroups shortens the checks that are not about the defaults.
var quickGroups = []string{"BALSA_GROUP_INITIAL_REBALANCE_DELAY_MS=0", "BALSA_OFFSETS_TOPIC_NUM_PARTITIONS=1"}

func useAllProtocols(t *testing.T, e engine, c container) {
	t.Helper()
	var host, neighbour []string
	for protocol, port := range map[string]int{"kafka": 9092, "amqp": 5672, "rocketmq": 9876, "console": 9644} {
		host = append(host, protocol+"="+c.published(port))
		neighbour = append(neighbour, fmt.Sprint(protocol, "=balsa:", port))
	}
	testkit.Must(t, e.onHost(t, host...))
	testkit.Must(t, e.asNeighbour(t, neighbour...))
}

// balsa runs a command in a container. The program must be on the path.
func balsa(t *testing.T, c container, command string) string {
	t.Helper()
	return value(c.exec(strings.Fields("balsa " + command)...))(t)
}

// runOnce returns the log of a container that must exit.
func runOnce(t *testing.T, e engine, o options) string {
	t.Helper()
	c := e.start(t, o)
	testkit.Until(t, "the container exits", func() bool { return !c.running() })
	return c.logs()
}

func checkDefaults(t *testing.T, e engine) {
	c := startHealthy(t, e, options{ports: map[int]int{9092: 9092, 10911: 10911, 5672: 0, 9876: 0, 9644: 0}})
	contains(t, c.logs(), "opened without authentication", "0.0.0.0:9644", "data in /var/lib/balsa,")
	useAllProtocols(t, e, c)
}

func checkRandomPorts(t *testing.T, e engine) {
	c := startHealthy(t, e, options{env: quickGroups, ports: map[int]int{9092: 0, 10911: 0, 5672: 0, 9876: 0, 9644: 0}})
	balsa(t, c, "config set balsa.published.ports="+c.published(9092)+":9092,"+c.published(10911)+":10911")
	balsa(t, c, "topic create inside")
	useAllProtocols(t, e, c)
}

func checkDev(t *testing.T, e engine) {
	o := options{args: []string{"dev"}, ports: map[int]int{5672: 0, 9876: 0, 9644: 0}}
	published, free := "BALSA_PUBLISHED_PORTS=", value(harness.FreePorts(6))(t)
	for i, port := range []int{9092, 9093, 9094, 10911, 10921, 10931} {
		o.ports[port] = free[i]
		published += fmt.Sprint(free[i], ":", port, ",")
	}
	o.env = append([]string{published}, quickGroups...)
	c := startHealthy(t, e, o)
	contains(t, c.logs(), "3 brokers", "data in /var/lib/balsa/dev,", "broker 3 opened without authentication")
	useAllProtocols(t, e, c)
	balsa(t, c, "dev kill 1")
	balsa(t, c, "topic list")
}

func checkKafkaService(t *testing.T, e engine) {
	port := value(harness.FreePorts(1))(t)[0]
	o := options{
		ports: map[int]int{9092: port}, volumes: map[string]string{"/var/lib/kafka/data": "kafka"},
		env: strings.Fields(`CLUSTER_ID=AAAAAAAAAAAAAAAAAAAAAg KAFKA_NODE_ID=7 KAFKA_PROCESS_ROLES=broker,controller
			KAFKA_LISTENERS=CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://balsa:19092
			KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
			KAFKA_CONTROLLER_QUORUM_VOTERS=7@balsa:29093 KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
			KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1
			KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1 KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0 KAFKA_NUM_PARTITIONS=3
			KAFKA_LOG_DIRS=/var/lib/kafka/data KAFKA_HEAP_OPTS=-Xmx1G KAFKA_CREATE_TOPICS=orders
			KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://balsa:19092,PLAINTEXT_HOST://localhost:` + fmt.Sprint(port)),
	}
	c := startHealthy(t, e, o)
	testkit.Must(t, e.onHost(t, "kafka="+c.published(9092)))
	testkit.Must(t, e.asNeighbour(t, "kafka=balsa:19092", "closed=balsa:29093", "closed=balsa:9644"))
	contains(t, balsa(t, c, "topic create kept --brokers balsa:19092"), "3 partitions")
	c.remove()
	o.ports, o.env = nil, append(o.env, "BALSA_HTTP_LISTEN=:9644")
	contains(t, balsa(t, startHealthy(t, e, o), "topic list --brokers balsa:19092"), "kept", "orders")
}

// Data survives the container with any command, and topics and queues exist as soon as it is healthy.
func checkVolume(t *testing.T, e engine) {
	for i, path := range []string{"/var/lib/balsa", "/balsa-data"} {
		o := options{
			args: []string{"serve"}, user: "0:0", volumes: map[string]string{path: fmt.Sprint("data", i)},
			env: []string{"BALSA_CREATE_TOPICS=orders:3", "BALSA_CREATE_QUEUES=jobs", "BALSA_VERSION=1.0"},
		}
		c := startHealthy(t, e, o)
		contains(t, balsa(t, c, "topic list")+balsa(t, c, "queue list"), "orders", "jobs")
		balsa(t, c, "topic create kept")
		c.remove()
		recovery := options{args: []string{"cluster", "recover"}, user: o.user, volumes: o.volumes}
		contains(t, runOnce(t, e, recovery), "this broker is the only voter")
		contains(t, balsa(t, startHealthy(t, e, o), "topic list"), "kept", "orders")
	}
}

// A new broker does not store its data in the anonymous volume beside a volume that was meant for it.
func checkMisplacedVolume(t *testing.T, e engine) {
	for i, path := range []string{"/data", "/var/lib/balsa/data"} {
		o := options{user: "0:0", volumes: map[string]string{path: fmt.Sprint("misplaced", i)}}
		contains(t, runOnce(t, e, o), "would be lost with the container", "BALSA_LOG_DIRS="+path)

		o.env = []string{"BALSA_LOG_DIRS=" + path}
		c := startHealthy(t, e, o)
		balsa(t, c, "topic create kept")
		c.remove()
		contains(t, balsa(t, startHealthy(t, e, o), "topic list"), "kept")
	}

	// Earlier images ignored the variable.
	o := options{user: "0:0", volumes: map[string]string{"/var/lib/balsa": "earlier", "/data": "unused"}}
	startHealthy(t, e, o).remove()
	o.env = []string{"BALSA_LOG_DIRS=/data"}
	contains(t, runOnce(t, e, o), "would start empty", "/var/lib/balsa has")
}

func checkUsers(t *testing.T, e engine) {
	volumes := map[string]string{"/var/lib/balsa": "data"}
	startHealthy(t, e, options{user: "1000:0", volumes: volumes}).remove()
	contains(t, runOnce(t, e, options{user: "1001:0", volumes: volumes}),
		"belongs to 1000:0", "chown -R 1001:0 /var/lib/balsa")
	contains(t, runOnce(t, e, options{user: "1000:1000"}),
		"runs as user 1000:1000", "belongs to 65532:0", "chown -R 1000:1000 /var/lib/balsa", "as user 1000:0")
}

var allClosed = strings.Fields(
	"closed=balsa:9092 closed=balsa:5672 closed=balsa:9876 closed=balsa:10911 closed=balsa:9644 closed=balsa:9192")

// A broker with an address of its own opens nothing else, and the health check follows its settings.
func checkConfigured(t *testing.T, e engine) {
	c := startHealthy(t, e, options{env: []string{
		"BALSA_HTTP_LISTEN=:8080", "BALSA_LISTENERS=PLAINTEXT://127.0.0.1:9092", "KAFKA_LISTENERS=PLAINTEXT://:9092",
	}})
	contains(t, c.logs(), "ignored, because BALSA_LISTENERS is set: KAFKA_LISTENERS")
	testkit.Must(t, e.asNeighbour(t, allClosed...))
	startHealthy(t, e, options{args: []string{"serve", "--http-listen=", "--data-dir=/var/lib/balsa/other"}})

	c = e.start(t, options{env: []string{"BALSA_HTTP_LISTEN=:8080", "BALSA_JOIN=127.0.0.1:1"}})
	testkit.Until(t, "a broker that waits for others is not healthy", func() bool {
		_, err := c.exec("balsa", "health")
		return err != nil && strings.Contains(err.Error(), "not ready")
	})
}

func checkSecured(t *testing.T, e engine) {
	volumes := map[string]string{"/var/lib/balsa": "data"}
	runOnce(t, e, options{args: strings.Fields("cert create /var/lib/balsa/tls --hosts localhost"), volumes: volumes})
	waiting := e.start(t, options{
		args: strings.Fields("serve --data-dir=/var/lib/balsa/waiting --join=127.0.0.1:1"),
		env:  []string{"BALSA_SECURE=/var/lib/balsa/tls"}, volumes: volumes,
	})
	testkit.UntilOK(t, "a secured broker that waits for others is alive", func() error {
		_, err := waiting.exec("balsa", "health", "--live")
		return err
	})
	waiting.remove()
	c := startHealthy(t, e, options{env: []string{"BALSA_SECURE=/var/lib/balsa/tls"}, volumes: volumes})
	testkit.Must(t, e.asNeighbour(t, append([]string{"closed=balsa:5671"}, allClosed...)...))
	c.remove()
	contains(t, runOnce(t, e, options{volumes: volumes}), "this cluster was secured")
}

func checkSecuredDev(t *testing.T, e engine) {
	dev, volumes := []string{"dev", "--nodes=1"}, map[string]string{"/var/lib/balsa": "data"}
	c := startHealthy(t, e, options{args: dev, env: []string{"BALSA_SECURE=/tls"}})
	contains(t, c.logs(), "BALSA_SECURE configures security")
	c.remove()
	startHealthy(t, e, options{args: append(dev, "--secure"), volumes: volumes}).remove()
	contains(t, startHealthy(t, e, options{args: dev, volumes: volumes}).logs(), "Clients need TLS and authentication")
	testkit.Must(t, e.asNeighbour(t, allClosed...))
}

// A broker without a socket is healthy only if the answer over HTTP is its own.
func TestHealthIgnoresOtherBrokers(t *testing.T) {
	e := newChroots(t, buildContext(t), viaProxy)
	withoutSocket := func(command, dir string) *chroot {
		c := startHealthy(t, e, options{args: strings.Fields(command)}).(*chroot)
		c.shell(t, `rm "$1/balsa.sock"`, c.root+"/var/lib/balsa"+dir)
		return c
	}
	testkit.Must(t, withoutSocket("serve", "").health())

	c := withoutSocket("dev --nodes=2", "/dev/broker-2")
	contains(t, fmt.Sprint(c.health()), "another broker's")
	balsa(t, c, "health --live")

	c = withoutSocket("serve --http-listen=127.0.0.1:8080", "")
	socket := value(within(c.namespace, func() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:9644") }))(t)
	defer socket.Close()
	go http.Serve(socket, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ready") }))
	contains(t, fmt.Sprint(c.health()), "another broker's")
}

// On the host's network, a container sees the engine's bridge. With Docker, this test would use the real host's ports.
func TestHostNetworkStaysClosed(t *testing.T) {
	e := newChroots(t, buildContext(t), viaProxy)
	c := e.create(t, options{})
	e.broker = c.ip
	c.shell(t, "ip link add docker0 up type bridge")
	c.run(t, nil)
	value(c.exec("balsa", "health", "--wait", testkit.Timeout.String()))(t)
	contains(t, c.logs(), "on the host's network")
	testkit.Must(t, e.asNeighbour(t, allClosed...))
}

// BenchmarkReady measures the time from the start of the default command on a new volume until the health check has
// succeeded. The target is one second.
func BenchmarkReady(b *testing.B) {
	dir := buildContext(b)
	for b.Loop() {
		b.StopTimer()
		c := newChroots(b, dir, viaProxy).create(b, options{})
		b.StartTimer()
		c.run(b, nil)
		testkit.UntilOK(b, "the container is healthy", c.health)
		b.StopTimer()
		c.remove()
		must(b, "rm", c.root+"/balsa")
		b.StartTimer()
	}
}
