//go:build integration

package overload

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var (
	limits    = flag.String("limits", "256,512", "the memory limits to test, in MiB")
	phaseTime = flag.Duration("phase", 4*time.Second, "the least duration of each of the three phases of the load")
	syncDelay = flag.Duration("sync", 200*time.Millisecond, "the time that is added to each sync")
	largest   = flag.Int("largest", 8<<20, "the size of the largest AMQP messages, in bytes")
	useGroups = flag.Bool("cgroups", true, "use control groups if possible, instead of --memory-limit")
	faulty    = flag.String("faulty", "", "a binary from harness.BuildFaulty; by default, one is built")
)

const (
	partitions = 24
	queues     = 12
)

// TestPrerequisites fills the build cache, so that no compiler runs beside the brokers of other tests.
func TestPrerequisites(t *testing.T) { faultyBinary(t) }

func faultyBinary(t *testing.T) string {
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux")
	}
	if *faulty != "" {
		return *faulty
	}
	binary, err := harness.BuildFaulty(t.TempDir())
	testkit.Must(t, err)
	return binary
}

// About 250 writers of all four protocols offer over 2 GiB at once to three brokers with slow disks. One broker is
// killed, and catches up while consumers begin to read the backlog. No broker may exceed its memory limit or evict a
// client, no writer may starve, and every acknowledged message must be read.
func TestBrokersFitTheirMemoryLimit(t *testing.T) {
	binary := faultyBinary(t)
	seed, _ := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
	t.Logf("BALSA_SEED=%d", seed)
	for text := range strings.SplitSeq(*limits, ",") {
		mib, err := strconv.Atoi(text)
		testkit.Must(t, err)
		t.Run(text+"MiB", func(t *testing.T) {
			s := &scenario{t: t, limit: mib << 20, rng: rand.New(rand.NewPCG(seed, uint64(mib)))}
			options := harness.Options{Nodes: 3, Binary: binary, RocketMQ: true}
			s.cluster = harness.StartForTest(t, options, func(c *harness.Cluster) {
				for _, n := range c.Nodes {
					confine(t, n, s.limit)
				}
			})
			s.run()
		})
	}
}

type scenario struct {
	t        *testing.T
	limit    int
	rng      *rand.Rand
	cluster  *harness.Cluster
	messages map[string]*messages // by destination
}

func (s *scenario) run() {
	s.declare()
	s.delaySyncs(*syncDelay)
	writers := s.startWriters()
	s.phase("a backlog grows")

	victim := s.cluster.Nodes[s.rng.IntN(len(s.cluster.Nodes))]
	s.check(victim)
	testkit.Must(s.t, victim.Kill())
	s.phase("one broker is down")

	testkit.Must(s.t, victim.Start())
	s.startReaders()
	s.until("the broker has returned", func() error { return victim.WaitReady(s.t.Context()) })
	s.phase("the broker and the consumers catch up")

	s.until("no writer starves", writers.allServed)
	writers.stop()
	s.delaySyncs(0)
	for name, m := range s.messages {
		s.until(name, m.allRead)
		count, size := m.progress()
		s.t.Logf("%s: %d messages with %d MiB", name, count, size>>20)
	}
	for _, topic := range []string{"kafka", "rocketmq"} {
		testkit.Must(s.t, s.cluster.WaitCaughtUp(s.deadline(), topic, partitions))
	}
	for _, n := range s.cluster.Nodes {
		s.check(n)
		s.until("the pools are empty", func() error { return s.poolsEmpty(n) })
	}
}

func (s *scenario) declare() {
	t := s.t
	s.messages = map[string]*messages{}
	for _, name := range []string{"kafka", "rocketmq", "queues", "fanout", "stream"} {
		s.messages[name] = newMessages(t)
	}
	for _, topic := range []string{"kafka", "rocketmq"} {
		testkit.Must(t, s.cluster.CreateTopic(s.deadline(), topic, partitions, 3, nil))
	}
	ch := openChannel(t, s.cluster.Nodes[0])
	declare := func(name string, arguments rabbit.Table) {
		_, err := ch.QueueDeclare(name, true, false, false, false, arguments)
		testkit.Must(t, err)
	}
	declare("stream", rabbit.Table{"x-queue-type": "stream"})
	for i := range queues {
		declare(fmt.Sprint("queue", i), nil)
		declare(fmt.Sprint("copy", i), nil)
		testkit.Must(t, ch.QueueBind(fmt.Sprint("copy", i), "", "amq.fanout", false, nil))
	}
}

func (s *scenario) startWriters() *clients {
	c := newClients(s.t, s.cluster, s.rng)
	size := func() int { return []int{200, 20_000, 100_000, 900_000, 900_000, 900_000}[s.rng.IntN(6)] }
	for range 30 {
		c.kafkaProducer("kafka", s.messages["kafka"], size())
		c.rocketMQProducer("rocketmq", s.messages["rocketmq"], size())
	}
	publishers := []func(exchange, key string, m *messages, size int){c.amqpPublisher, c.amqp10Publisher}
	for i := range 170 {
		publishers[i/queues%2]("", fmt.Sprint("queue", i%queues), s.messages["queues"], size())
	}
	for i := range 3 {
		publishers[i%2]("", fmt.Sprint("queue", i), s.messages["queues"], *largest)
	}
	for i := range 9 {
		publishers[i%2]("amq.fanout", "", s.messages["fanout"], size())
		publishers[i%2]("", "stream", s.messages["stream"], size())
	}
	return c
}

func (s *scenario) startReaders() {
	c := newClients(s.t, s.cluster, s.rng)
	c.kafkaConsumer("kafka", s.messages["kafka"])
	consumers := []func(queue string, arguments rabbit.Table, m *messages){c.amqpConsumer, c.amqp10Consumer}
	for i := range partitions {
		c.rocketMQConsumer("rocketmq", i, s.messages["rocketmq"])
		consumers[i%2]("stream", rabbit.Table{"x-stream-offset": "first"}, s.messages["stream"])
	}
	for i := range 5 * queues {
		consumers[i%2](fmt.Sprint("queue", i%queues), nil, s.messages["queues"])
	}
	c.amqpConsumer(fmt.Sprint("copy", s.rng.IntN(queues)), nil, s.messages["fanout"])
}

// phase lets the load run, and then waits until every destination acknowledges another message.
func (s *scenario) phase(name string) {
	time.Sleep(*phaseTime)
	before := map[*messages]int{}
	for _, m := range s.messages {
		before[m], _ = m.progress()
	}
	for destination, m := range s.messages {
		s.until(name, func() error {
			if count, _ := m.progress(); count == before[m] {
				return fmt.Errorf("%s makes no progress", destination)
			}
			return nil
		})
	}
}

func (s *scenario) delaySyncs(delay time.Duration) {
	for _, n := range s.cluster.Nodes {
		testkit.Must(s.t, n.SetFaults(harness.Faults{SyncDelay: delay}))
	}
}

func (s *scenario) check(n *harness.Node) {
	checkPeak(s.t, n, s.limit)
	metrics, err := n.Metrics(s.deadline())
	testkit.Must(s.t, err)
	if evicted := metrics["balsa_listener_evictions_total"]; evicted > 0 {
		s.t.Errorf("broker %d has evicted %v clients instead of slowing them down", n.ID, evicted)
	}
}

func (s *scenario) poolsEmpty(n *harness.Node) error {
	metrics, err := n.Metrics(s.deadline())
	if _, found := metrics[`balsa_memory_used_bytes{pool="input"}`]; err == nil && !found {
		s.t.Fatal("the broker has no metrics of its memory")
	}
	for name, used := range metrics {
		// The consumer's waiting Fetch is a request.
		if strings.HasPrefix(name, "balsa_memory_used_bytes{") && !strings.Contains(name, "requests") && used != 0 {
			return fmt.Errorf("broker %d: %s is %v", n.ID, name, used)
		}
	}
	return err
}

func (s *scenario) deadline() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *scenario) until(what string, f func() error) {
	s.t.Helper()
	began := time.Now()
	if err := harness.Until(s.deadline(), 100*time.Millisecond, what, f); err != nil {
		for _, n := range s.cluster.Nodes {
			s.t.Logf("broker %d is running: %v", n.ID, n.Running())
		}
		s.t.Fatal(err)
	}
	if took := time.Since(began); took > time.Second {
		s.t.Logf("%s: waited %v", what, took.Round(time.Second))
	}
}
