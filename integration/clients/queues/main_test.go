package queues

import (
	"context"
	"flag"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var otherServer = flag.String("amqp", "", "run against the AMQP server at this URL instead of Balsa")

func TestMain(m *testing.M) {
	flag.Parse()
	code := m.Run()
	if shared.cluster != nil {
		shared.cluster.Close()
		if code != 0 {
			for _, n := range shared.cluster.Nodes {
				fmt.Printf("--- broker %d\n%s\n", n.ID, n.Tail(8000))
			}
		}
		_ = os.RemoveAll(shared.dir)
	}
	harness.RemoveBuild()
	os.Exit(code)
}

// shared is the cluster of three brokers that most tests use.
var shared struct {
	once    sync.Once
	dir     string
	cluster *harness.Cluster
	err     error
	turn    atomic.Int64
}

func startShared() error {
	dir, err := os.MkdirTemp("", "balsa-queues-") //nolint:usetesting // it outlives the test that comes first
	if err != nil {
		return err
	}
	shared.dir = dir
	if shared.cluster, err = harness.New(harness.Options{Nodes: 3, Dir: dir}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	return shared.cluster.Start(ctx)
}

// server returns the URL of a broker. The brokers take turns, so that the connections of a test go to different ones.
func server(t testing.TB) string {
	t.Helper()
	if *otherServer != "" {
		return *otherServer
	}
	shared.once.Do(func() { shared.err = startShared() })
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	nodes := shared.cluster.Nodes
	return url(nodes[int(shared.turn.Add(1))%len(nodes)])
}

// restart starts a broker of the shared cluster that was killed. It returns when all brokers trust their clocks again: messages do not expire before.
func restart(t testing.TB, n *harness.Node) {
	t.Helper()
	testkit.Must(t, n.Start())
	ctx, cancel := context.WithTimeout(context.Background(), patience) // also after the test
	defer cancel()
	testkit.Must(t, n.WaitReady(ctx))
	testkit.Must(t, harness.Until(ctx, 50*time.Millisecond, "the brokers know each other's clocks", func() error {
		for _, n := range shared.cluster.Nodes {
			if !n.Running() {
				continue
			}
			m, err := n.Metrics(ctx)
			if err != nil {
				return err
			}
			if suspended, there := m["balsa_broker_retention_suspended"]; suspended != 0 || !there {
				return fmt.Errorf("broker %d does not", n.ID)
			}
		}
		return nil
	}))
}

// url is where a broker speaks AMQP: its Kafka listener does.
func url(n *harness.Node) string { return "amqp://guest:guest@" + n.KafkaAddr + "/" }

// differs skips a test on RabbitMQ 3.10, which does not behave as 4.3 does.
func differs(t testing.TB, how string) {
	t.Helper()
	if *otherServer != "" {
		t.Skip("RabbitMQ 3.10 differs: " + how)
	}
}

// patience is how long a test waits for what must come: the machine may be busy.
const patience = time.Minute
