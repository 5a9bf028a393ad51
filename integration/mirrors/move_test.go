//go:build integration

package mirrors

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// python is the interpreter for which Debian's package python3-confluent-kafka is installed.
const python = "/usr/bin/python3"

// application is a client program. It stops gracefully when its standard input is closed.
type application struct {
	stdin  io.Closer
	stderr string // the path of its log
	done   chan struct{}
	err    error // valid once done is closed

	mu    sync.Mutex
	lines []string
}

func startApplication(t *testing.T, args ...string) *application {
	t.Helper()
	a := &application{stderr: filepath.Join(t.TempDir(), "stderr"), done: make(chan struct{})}
	stderr, err := os.Create(a.stderr)
	testkit.Must(t, err)
	defer stderr.Close()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Stderr = stderr
	a.stdin, err = cmd.StdinPipe()
	testkit.Must(t, err)
	stdout, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	go func() {
		defer close(a.done)
		for scanner := bufio.NewScanner(stdout); scanner.Scan(); {
			a.mu.Lock()
			a.lines = append(a.lines, scanner.Text())
			a.mu.Unlock()
		}
		a.err = cmd.Wait()
	}()
	t.Cleanup(func() {
		<-a.done
		if log, _ := os.ReadFile(a.stderr); t.Failed() {
			t.Logf("%v: %v\n%s", args[len(args)-3:], a.err, log[max(0, len(log)-4000):])
		}
	})
	return a
}

func (a *application) printed() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.lines)
}

// await waits for a condition. The application must keep running.
func (a *application) await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	eventually(t, what, func() error {
		select {
		case <-a.done:
			t.Fatalf("%s: the application has ended: %v", what, a.err)
		default:
		}
		if !condition() {
			return fmt.Errorf("it has printed %d lines", len(a.printed()))
		}
		return nil
	})
}

// stop returns the lines that the application has printed.
func (a *application) stop(t *testing.T) []string {
	t.Helper()
	testkit.Must(t, a.stdin.Close())
	select {
	case <-a.done:
	case <-deadline(t).Done():
		t.Fatal("the application does not stop")
	}
	testkit.Must(t, a.err)
	return a.lines
}

// compileJava compiles testdata/Clients.java, and returns the command that runs it.
func compileJava(t *testing.T) []string {
	if _, err := exec.LookPath("javac"); err != nil {
		t.Skip("javac is not installed (Debian: apt-get install default-jdk-headless)")
	}
	jars, err := peers.InstallJars(t.Context(), "kafka-streams-"+peers.KafkaVersion,
		"org.apache.kafka:kafka-streams:"+peers.KafkaVersion, "org.slf4j:slf4j-simple:1.7.36")
	skipIfUnavailable(t, err)
	classes := t.TempDir()
	javac := exec.CommandContext(deadline(t), "javac", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-proc:none",
		"-cp", jars, "-d", classes, filepath.Join("testdata", "Clients.java"))
	if out, err := javac.CombinedOutput(); err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}
	return slices.Concat([]string{"java"}, strings.Fields(peers.LightJVM), []string{
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", classes + string(filepath.ListSeparator) + jars, "Clients",
	})
}

// consumerGroup is a group with one member of some client library.
type consumerGroup struct {
	name   string
	start  func(s *site, group, topic string) *application
	member *application
	read   []string // the partition and the offset of each record that earlier members have read
}

func (k *kafka) consumerGroups(t *testing.T) []*consumerGroup {
	java := compileJava(t)
	protocols := []string{"classic"}
	if k.version == peers.KafkaVersion {
		protocols = append(protocols, "consumer")
	}
	var groups []*consumerGroup
	for _, protocol := range protocols {
		start := func(s *site, group, topic string) *application {
			args := []string{"consume", Brokers(s.Cluster), group, topic, protocol}
			return startApplication(t, slices.Concat(java, args)...)
		}
		groups = append(groups, &consumerGroup{name: "java-" + protocol, start: start})
	}
	if exec.CommandContext(deadline(t), python, "-c", "import confluent_kafka").Run() != nil {
		t.Log("SKIP: librdkafka is not tested (Debian: apt-get install python3-confluent-kafka)")
		return groups
	}
	return append(groups, &consumerGroup{name: "librdkafka", start: func(s *site, group, topic string) *application {
		return startApplication(t, python, filepath.Join("testdata", "consume.py"), Brokers(s.Cluster), group, topic)
	}})
}

// positions returns the partition and the offset of each record from the given offset on, as the consumers print them.
func positions(logs []Log, from int64) (lines []string) {
	for p, l := range logs {
		for _, r := range l.Data() {
			if r.Offset >= from {
				lines = append(lines, fmt.Sprint(p, " ", r.Offset))
			}
		}
	}
	return lines
}

// finish waits until the member has read the last record of each partition. The group must then have read exactly the
// wanted records.
func (g *consumerGroup) finish(t *testing.T, logs []Log, from int64) {
	t.Helper()
	g.member.await(t, g.name+" reads to the end", func() bool {
		printed := g.member.printed()
		for p, l := range logs {
			if !slices.Contains(printed, fmt.Sprint(p, " ", l.End-1)) {
				return false
			}
		}
		return true
	})
	times := map[string]int{}
	for _, line := range append(g.read, g.member.stop(t)...) {
		times[line]++
	}
	for _, line := range positions(logs, from) {
		if times[line] != 1 {
			t.Fatalf("%s has read the record %q %d times", g.name, line, times[line])
		}
		delete(times, line)
	}
	if len(times) > 0 {
		t.Errorf("%s has read records that it should not see: %v", g.name, times)
	}
}

// testConsumersMove moves groups while the producer still writes to Kafka, and then moves the producer.
func (k *kafka) testConsumersMove(t *testing.T) {
	const topic, compacted, partitions = "move.orders", "move.compacted", 3
	groups := k.consumerGroups(t)
	k.createTopic(t, topic, partitions)
	k.writeCompacted(t, compacted)
	target := k.startTarget(t, password)
	target.mirror(t, "old", "--topics", `move\..*`)
	producer := k.startProducer(t, topic, partitions)
	for _, g := range groups {
		for p := range int32(partitions) {
			k.commit(t, g.name, kadm.Offset{Topic: topic, Partition: p, LeaderEpoch: -1})
		}
		g.member = g.start(k.site, g.name, topic)
	}
	for _, g := range groups {
		g.member.await(t, g.name+" reads from Kafka", func() bool { return len(g.member.printed()) > 100 })
		g.read = g.member.stop(t)
	}
	for _, g := range groups {
		awaitMayMove(t, k.site, target, "old", g.name)
		g.member = g.start(target, g.name, topic)
	}
	for _, g := range groups {
		g.member.await(t, g.name+" reads from the mirror", func() bool { return len(g.member.printed()) > 100 })
	}
	sent := producer.stop(t)
	target.run(t, "mirror", "promote", "old", "--topics", topic, "--wait")
	sent += target.startProducer(t, topic, partitions).stop(t)
	logs := target.read(t, topic, true)
	if count(logs) != sent {
		t.Errorf("the topic has %d records, and the producers have sent %d", count(logs), sent)
	}
	for _, g := range groups {
		g.finish(t, logs, 0)
	}

	// The committed offset lies inside the gap at the start of the log, and further gaps follow.
	const insideGap = 2
	logs = k.read(t, compacted, true)
	if first := logs[0].Records[0].Offset; first <= insideGap {
		t.Fatalf("the compacted log starts with offset %d", first)
	}
	for _, g := range groups {
		g.name, g.read = g.name+"-gaps", nil
		k.commit(t, g.name, kadm.Offset{Topic: compacted, At: insideGap, LeaderEpoch: -1})
		awaitMayMove(t, k.site, target, "old", g.name)
		g.member = g.start(target, g.name, compacted)
	}
	for _, g := range groups {
		g.finish(t, logs, insideGap)
	}
}

// testStreamsMoves moves an application with exactly_once_v2, a repartition topic and a changelog. It starts on Balsa
// without local state, while the producer of its input still writes to Kafka.
func (k *kafka) testStreamsMoves(t *testing.T) {
	const application, input, output, partitions = "streams-app", "streams-input", "streams-output", 2
	java := compileJava(t)
	k.createTopic(t, input, partitions)
	k.createTopic(t, output, partitions)
	target := k.startTarget(t, password)
	target.mirror(t, "old", "--topics", "streams-.*")
	start := func(s *site) (stop func(results int)) {
		app := startApplication(t, slices.Concat(java, []string{
			"count", Brokers(s.Cluster), application, input, output, t.TempDir(),
		})...)
		return func(results int) {
			app.await(t, "Streams writes results", func() bool { return count(s.read(t, output, true)) >= results })
			app.stop(t)
		}
	}
	producer := k.startProducer(t, input, partitions)
	start(k.site)(200)
	// A promotion selects only the topics that the mirror already has, and Streams has just created its own.
	target.awaitComplete(t, "old")

	target.run(t, "mirror", "promote", "old", "--topics", application+"-.*|"+output, "--wait")
	awaitMayMove(t, k.site, target, "old", application)
	before := count(k.read(t, output, true))
	stop := start(target)
	until(t, "Streams continues on Balsa", func() bool { return count(target.read(t, output, true)) > before })
	sent := producer.stop(t)
	target.run(t, "mirror", "promote", "old", "--wait")
	sent += target.startProducer(t, input, partitions).stop(t)
	stop(sent)

	// A run that had stayed on Kafka would have counted each value from 1 to a tenth of the records.
	counts := map[string]int{}
	for _, l := range target.read(t, output, true) {
		for _, r := range l.Data() {
			counts[r.Key]++
			if r.Value != strconv.Itoa(counts[r.Key]) {
				t.Fatalf("result %d for the value %s is %s", counts[r.Key], r.Key, r.Value)
			}
		}
	}
	for value := range 10 {
		if got := counts[strconv.Itoa(value)]; got != sent/10 {
			t.Errorf("the value %d was counted %d times, want %d", value, got, sent/10)
		}
	}
}
