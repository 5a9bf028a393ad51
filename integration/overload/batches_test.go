//go:build integration

package overload

import (
	"context"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A broker with ample memory stores compressed batches that a small broker cannot hold, and restarts with 256 MiB.
func TestStoredBatchesFitALowerLimit(t *testing.T) {
	const limit = 256 << 20
	cluster := harness.StartForTest(t, harness.Options{Nodes: 1, Binary: faultyBinary(t)})
	n := cluster.Nodes[0]
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	batches := map[string]struct{ count, size int }{"large": {110, 1 << 20}, "many": {1_000_000, 1}}

	producer, err := cluster.Client(kgo.ManualFlushing(), kgo.MaxBufferedRecords(1<<20),
		kgo.ProducerBatchMaxBytes(120<<20), kgo.BrokerMaxWriteBytes(128<<20),
		kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	testkit.Must(t, err)
	defer producer.Close()
	for name, b := range batches {
		_, err := openChannel(t, n).QueueDeclare(name, true, false, false, false, nil)
		testkit.Must(t, err)
		var result kgo.FirstErrPromise
		body := make([]byte, b.size)
		for range b.count {
			producer.Produce(ctx, &kgo.Record{Topic: name, Value: body}, result.Promise())
		}
		testkit.Must(t, producer.Flush(ctx))
		testkit.Must(t, result.Err())
	}

	testkit.Must(t, n.Stop())
	confine(t, n, limit)
	defer func() { _ = n.Kill() }() // a control group can be removed only when it is empty
	testkit.Must(t, n.Start())
	testkit.Must(t, n.WaitReady(ctx))
	for name, b := range batches {
		deliveries, err := openChannel(t, n).ConsumeWithContext(ctx, name, "", true, false, false, false, nil)
		testkit.Must(t, err)
		for i := range min(b.count, 150_000) { // several parts
			if d, ok := <-deliveries; !ok || len(d.Body) != b.size {
				t.Fatalf("%s: message %d is missing; the broker is running: %v", name, i, n.Running())
			}
		}
	}
	checkPeak(t, n, limit)
}

func openChannel(t *testing.T, n *harness.Node) *rabbit.Channel {
	conn, err := rabbit.Dial("amqp://" + n.KafkaAddr)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	testkit.Must(t, err)
	return ch
}
