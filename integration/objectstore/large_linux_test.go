//go:build integration

package objectstore

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var diskMiB = flag.Int("disk-mib", 48, "the size of each broker's disk in TestTopicTenTimesTheDisks")

// fixedMiB is the part of each disk that the vote store and the controller's log occupy.
const fixedMiB = 24

// TestTopicTenTimesTheDisks writes a topic that is ten times as large as each broker's disk. It has no local retention
// setting, so the brokers must make room by themselves. A broker then loses its disk and is rebuilt, and every client
// reads the topic from its start, from an offset and from a time.
func TestTopicTenTimesTheDisks(t *testing.T) {
	t.Parallel()
	c := start(t, s3Store(t).options(3, "balsa.remote.cache.bytes=33554432"), func(c *harness.Cluster) {
		for _, n := range c.Nodes {
			unmount, err := harness.SmallDisk(n.Dir, "tmpfs", *diskMiB)
			if err != nil {
				t.Skipf("a small disk needs root: %v", err)
			}
			t.Cleanup(func() { testkit.Must(t, unmount()) })
		}
	})
	x := c.tieredTopic("history")
	x.writeTransactions(10 * *diskMiB * perSegment)
	if first := x.listOffset(earliest); first != 0 {
		t.Fatalf("the log starts at offset %d", first)
	}
	c.replaceDisk(c.Nodes[2])
	testkit.Must(t, c.WaitCaughtUp(deadline(t), x.name, 1))

	// The queries start inside an aborted transaction that spans several objects, and just before the local log.
	aborted := func(w written) bool { return w.aborted }
	middle := len(x.written)/2 + slices.IndexFunc(x.written[len(x.written)/2:], aborted) + 1
	local := x.listOffset(earliestLocal)
	border := slices.IndexFunc(x.written, func(w written) bool { return w.offset >= local-20 })
	for name, read := range map[string]consumer{
		"franz-go": each(readWithFranz), "sarama": each(readWithSarama), "librdkafka": each(readWithKcat),
		"java": readWithJava, "amqp": each(readWithAMQP),
	} {
		t.Run(name, func(t *testing.T) {
			var queries []query
			var wants [][]string
			add := func(q query, want []string) { queries, wants = append(queries, q), append(wants, want) }
			add(x.ask("start", 0, true, len(x.written)))
			for _, by := range []string{"offset", "time"} {
				add(x.ask(by, middle, true, 8*perSegment))
				add(x.ask(by, border, true, 2*perSegment))
				if name != "amqp" {
					add(x.ask(by, middle, false, 2*perSegment))
				}
			}
			results, err := read(deadline(t), x, queries)
			if errors.Is(err, peers.ErrUnavailable) {
				t.Skip(err)
			}
			testkit.Must(t, err)
			for i, q := range queries {
				compare(t, q, results[i], wants[i])
			}
		})
	}
}

// writeTransactions writes at least the given number of records. Long transactions span several segments, and overlap
// with short transactions and with plain records. Some of both kinds are aborted.
func (x *topic) writeTransactions(count int) {
	t := x.c.t
	long := x.producer(kgo.TransactionalID("long"), kgo.TransactionTimeout(10*time.Minute))
	short := x.producer(kgo.TransactionalID("short"), kgo.TransactionTimeout(10*time.Minute))
	for round := 0; len(x.written) < count; round++ {
		// Producing faster than the brokers upload would only test rule 14, which makes producers wait.
		if behind := len(x.written) - (*diskMiB-fixedMiB)*perSegment/3; behind > 0 {
			until(t, "the uploads keep up", func(context.Context) error {
				if tiered := x.listOffset(latestTiered); tiered < x.written[behind].offset {
					return fmt.Errorf("they have reached offset %d", tiered)
				}
				return nil
			})
		}
		abortLong := round%2 == 0
		testkit.Must(t, long.BeginTransaction())
		for step := range 3 {
			abortShort := (round+step)%4 == 0
			x.writeWith(long, 5, abortLong)
			testkit.Must(t, short.BeginTransaction())
			x.writeWith(short, 20, abortShort)
			x.write(perSegment)
			testkit.Must(t, short.EndTransaction(deadline(t), kgo.TransactionEndTry(!abortShort)))
		}
		testkit.Must(t, long.EndTransaction(deadline(t), kgo.TransactionEndTry(!abortLong)))
	}
	x.write(1)
}

// replaceDisk restarts a broker with an empty data directory.
func (c cluster) replaceDisk(n *harness.Node) {
	testkit.Must(c.t, n.Kill())
	testkit.Must(c.t, n.Wipe())
	testkit.Must(c.t, n.Start())
	testkit.Must(c.t, n.WaitReady(deadline(c.t)))
}
