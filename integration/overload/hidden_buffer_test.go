//go:build integration

package overload

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Every write of a client adds to a buffer that no pool knows, and that would grow to four times the broker's memory.
// The broker must slow its writers and refuse new clients, while its consumers and the operator continue. It must
// recover when the buffer is freed.
func TestHiddenBufferSlowsTheBrokerDown(t *testing.T) {
	binary := faultyBinary(t)
	s := &scenario{t: t, limit: 256 << 20, rng: rand.New(rand.NewPCG(1, 2))}
	s.cluster = harness.StartForTest(t, harness.Options{Nodes: 1, Binary: binary, RocketMQ: true},
		func(c *harness.Cluster) { confine(t, c.Nodes[0], s.limit) })
	n := s.cluster.Nodes[0]

	// Start writers of four protocols, and their readers.
	s.messages = map[string]*messages{"kafka": newMessages(t), "rocketmq": newMessages(t), "queue": newMessages(t)}
	testkit.Must(t, s.cluster.CreateTopic(s.deadline(), "kafka", 1, 1, nil))
	testkit.Must(t, s.cluster.CreateTopic(s.deadline(), "rocketmq", partitions, 1, nil))
	_, err := openChannel(t, n).QueueDeclare("queue", true, false, false, false, nil)
	testkit.Must(t, err)
	writers, readers := newClients(t, s.cluster, s.rng), newClients(t, s.cluster, s.rng)
	writers.kafkaProducer("kafka", s.messages["kafka"], 20_000)
	for range 3 {
		writers.rocketMQProducer("rocketmq", s.messages["rocketmq"], 20_000)
		writers.amqpPublisher("", "queue", s.messages["queue"], 20_000)
		writers.amqp10Publisher("", "queue", s.messages["queue"], 20_000)
	}
	readers.kafkaConsumer("kafka", s.messages["kafka"])
	readers.amqpConsumer("queue", nil, s.messages["queue"])
	s.until("all writers are served", writers.allServed)
	s.until("the consumer reads", s.messages["queue"].someRead)

	// The buffer grows until admission closes. Writes and deliveries continue.
	testkit.Must(t, n.SetFaults(harness.Faults{HiddenBytes: 4 * s.limit}))
	s.until("admission closes", func() error { return s.admissionIs(n, 1) })
	s.phase("writes trickle")
	s.until("the consumer catches up", s.messages["queue"].allRead)

	// A new client is refused, but a command works.
	_, err = rabbit.Dial("amqp://" + n.KafkaAddr)
	if err == nil || !n.Printed("nearly out of memory, and accepts no") {
		t.Errorf("a new connection got the error %v, want a refusal for lack of memory", err)
	}
	out, err := exec.CommandContext(s.deadline(), binary, "queue", "list", "--brokers", n.KafkaAddr).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "queue") {
		t.Errorf("balsa queue list printed %q and ended with %v, want the queue", out, err)
	}
	testkit.Must(t, s.admissionIs(n, 1))

	// The broker notices by itself that the buffer is garbage.
	testkit.Must(t, n.SetFaults(harness.Faults{}))
	s.until("admission opens", func() error { return s.admissionIs(n, 0) })
	openChannel(t, n)
	s.phase("writes continue")
	writers.stop()
	s.until("the queue is read", s.messages["queue"].allRead)
	s.until("the topic is read", s.messages["kafka"].allRead)
	s.check(n)
	if count := strings.Count(n.Tail(1<<20), "The broker is nearly out of memory"); count != 1 {
		t.Errorf("admission has closed %d times, want once", count)
	}
}

// admissionIs returns an error unless the metric of closed admission has this value.
func (s *scenario) admissionIs(n *harness.Node, closed float64) error {
	if !n.Running() {
		s.t.Fatalf("broker %d has been killed", n.ID)
	}
	metrics, err := n.Metrics(s.deadline())
	if got := metrics["balsa_memory_admission_closed"]; err == nil && got != closed {
		return fmt.Errorf("balsa_memory_admission_closed is %v, want %v", got, closed)
	}
	return err
}

func (m *messages) someRead() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.read) == 0 {
		return errors.New("no message was read")
	}
	return nil
}
