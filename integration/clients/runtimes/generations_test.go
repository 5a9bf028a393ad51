package runtimes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	echoPartitions = 12
	// metadataAge is how often all echo clients refresh their metadata, instead of every few minutes.
	metadataAge = time.Second
)

var (
	javaVersions = []string{"2.8.2", peers.OldKafkaVersion, peers.KafkaVersion}
	// librdkafka 2.4.0 to 2.6.1 follows a new leader only if it has a higher epoch.
	librdkafkaVersions = []string{"2.4.0", "2.6.1", "2.16.2"}
)

// Idle producers and consumers of several client generations see no error when their sleeping or unwritten partitions
// change their leader. The producers also continue when their topic is created again with other leaders.
func TestClientGenerations(t *testing.T) {
	starters := installEchoes(t)
	topics := slices.Sorted(maps.Keys(starters))
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{
		"balsa.replica.sleep.ms=300", "auto.create.topics.enable=false",
		"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
	}})
	admin, err := c.Client()
	testkit.Must(t, err)
	defer admin.Close()
	createEchoTopics(t, admin, topics, 0)
	var echoes []*echo
	for _, topic := range topics {
		e := &echo{topic: topic}
		starters[topic](t, c.Bootstrap(), e)
		echoes = append(echoes, e)
	}

	// While they are idle, the clients learn the epochs of the sleeping partitions.
	idle := func() {
		testkit.Must(t, c.WaitAsleep(deadline(t), topics...))
		time.Sleep(metadataAge * 3 / 2)
	}
	start := func(n *harness.Node) error { return errors.Join(n.Start(), n.WaitReady(deadline(t))) }
	for i, step := range []struct {
		when       string
		partitions int32 // how many are written afterward; the others stay unwritten
		do         func() error
	}{
		{"at first", 3, func() error { return nil }},
		{"after a sleep", 3, func() error { return nil }},
		{"after a shutdown", 6, c.Nodes[0].Stop},
		{"after the stopped broker's return", 6, func() error { return start(c.Nodes[0]) }},
		{"after a restart", 9, func() error { return errors.Join(c.Nodes[1].Stop(), start(c.Nodes[1])) }},
		{"after a kill", echoPartitions, c.Nodes[2].Kill},
		{"after the killed broker's return", echoPartitions, func() error { return start(c.Nodes[2]) }},
	} {
		testkit.Must(t, step.do())
		testkit.Must(t, c.WaitAsleep(deadline(t), topics...))
		echoes = together(t, echoes, step.when, func(ctx context.Context, e *echo) error {
			if err := e.write(ctx, strconv.Itoa(i), step.partitions); err != nil {
				return err
			}
			return e.awaitRead(ctx)
		})
		idle()
	}

	// The consumers have no reset policy, and their offsets do not exist in the new topics.
	echoes = together(t, echoes, "while the consumers stop", func(ctx context.Context, e *echo) error {
		return errors.Join(e.awaitRead(ctx), e.stopConsumer(ctx))
	})
	deleted, err := kadm.NewClient(admin).DeleteTopics(deadline(t), topics...)
	testkit.Must(t, errors.Join(err, deleted.Error()))
	createEchoTopics(t, admin, topics, 1)
	idle()
	together(t, echoes, "after the topic was created again", func(ctx context.Context, e *echo) error {
		e.recreated = true
		if err := e.write(ctx, "new", echoPartitions); err != nil {
			return err
		}
		stored, err := c.ReadAll(ctx, e.topic, echoPartitions)
		if err == nil && len(stored) != echoPartitions {
			err = fmt.Errorf("only %d partitions have records", len(stored))
		}
		return err
	})
}

// together runs one step for all clients at once, and returns those that have passed it.
func together(t *testing.T, echoes []*echo, when string, step func(context.Context, *echo) error) (passed []*echo) {
	t.Helper()
	ctx, began, errs := deadline(t), time.Now(), make([]error, len(echoes))
	var clients sync.WaitGroup
	for i, e := range echoes {
		clients.Go(func() { errs[i] = step(ctx, e) })
	}
	clients.Wait()
	t.Logf("%s: %v", when, time.Since(began).Round(100*time.Millisecond))
	for i, e := range echoes {
		if errs[i] != nil {
			t.Errorf("%s %s: %v", e.topic, when, errs[i])
		} else {
			passed = append(passed, e)
		}
	}
	return passed
}

// createEchoTopics creates topics whose partitions are led by the three brokers in turn, beginning at an offset.
func createEchoTopics(t *testing.T, admin *kgo.Client, topics []string, offset int32) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	for _, name := range topics {
		topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
		for p := range int32(echoPartitions) {
			first := p + offset
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{
				Partition: p, Replicas: []int32{first%3 + 1, (first+1)%3 + 1, (first+2)%3 + 1},
			})
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(deadline(t), admin)
	testkit.Must(t, err)
	for _, topic := range resp.Topics {
		testkit.Must(t, kerr.ErrorForCode(topic.ErrorCode))
	}
}

// installEchoes installs each library in a subtest, which skips if the library is unavailable. It returns the others by
// name.
func installEchoes(t *testing.T) map[string]echoStarter {
	starters := map[string]echoStarter{"franz-go": franzEcho, "sarama": saramaEcho}
	install := func(name string, f func(t *testing.T, dir string) echoStarter) {
		dir := t.TempDir() // it must outlast the subtest
		t.Run("install "+name, func(t *testing.T) { starters[name] = f(t, dir) })
	}
	install("kafkajs", func(t *testing.T, dir string) echoStarter {
		installNodeModules(t, dir)
		return programEcho([]string{"node", filepath.Join(dir, "echo.js")}, false)
	})
	for i, version := range javaVersions {
		install("java-"+version, func(t *testing.T, dir string) echoStarter {
			return programEcho(installJavaEcho(t, dir, version), i > 0) // idempotence is the default since 3.0
		})
	}
	for _, version := range librdkafkaVersions {
		install("librdkafka-"+version, func(t *testing.T, _ string) echoStarter {
			return programEcho(installPythonEcho(t, version), false)
		})
	}
	install("librdkafka-idempotent", func(t *testing.T, _ string) echoStarter {
		newest := librdkafkaVersions[len(librdkafkaVersions)-1]
		return programEcho(installPythonEcho(t, newest), true, "enable.idempotence=true")
	})
	return starters
}

func installJavaEcho(t *testing.T, dir, version string) (command []string) {
	need(t, "default-jdk-headless", "java", "javac")
	jars, err := peers.InstallJars(t.Context(), "kafka-clients-"+version, "org.apache.kafka:kafka-clients:"+version)
	skipIfUnavailable(t, err)
	run(t, nil, "javac", "-J"+quickJIT, "-J"+serialGC, "-proc:none", "-cp", jars, "-d", dir, "java/Echo.java")
	return []string{"java", quickJIT, serialGC, "-Xmx128m", "-cp", dir + string(filepath.ListSeparator) + jars, "Echo"}
}

// installPythonEcho installs confluent-kafka, which contains the release of librdkafka that has the same version.
func installPythonEcho(t *testing.T, version string) (command []string) {
	return append(installPython(t, "confluent-kafka", version), "python/echo.py")
}

// installPython installs confluent-kafka, whose name may have extras, and returns the command that runs Python with it.
func installPython(t *testing.T, name, version string, pins ...string) (command []string) {
	need(t, "python3-pip", "python3")
	python := "python3"

	// The old releases have no wheels for a recent Python, but Debian's own interpreter may be old enough.
	if version != librdkafkaVersions[len(librdkafkaVersions)-1] {
		python = "/usr/bin/python3"
		if exec.Command(python, "-c", "import sys; sys.exit(sys.version_info >= (3, 13))").Run() != nil {
			t.Skip("the old releases of confluent-kafka are tested only with Python 3.12 or earlier")
		}
	}

	path, err := peers.InstallWheel(t.Context(), python, name, version, pins...)
	skipIfUnavailable(t, err)
	return []string{"env", "PYTHONPATH=" + path, python}
}

func skipIfUnavailable(t *testing.T, err error) {
	t.Helper()
	if errors.Is(err, peers.ErrUnavailable) {
		t.Skip(err)
	}
	testkit.Must(t, err)
}
